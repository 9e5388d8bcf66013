// BoundedQueue passes work between threads. It has many producers and one consumer, which takes all
// queued items at once.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "base/common/mutex.h"

namespace mainstay {

// A queue with many producer threads and one consumer thread. The queue does not wake the consumer
// itself. Instead, each push method reports whether the queue was empty, and in that case the
// producer must wake the consumer.
//
// Threads     All methods are thread-safe. Only the consumer calls PopAll().
// Limits      TryPush() and TryPushSome() reject items once the queue holds `count_max`.
template <class T>
class BoundedQueue {
 public:
  enum class PushResult {
    kFull,  // The queue is full. The caller still owns the item.
    // The item was added to a non-empty queue. The caller need not wake the consumer, because an
    // earlier producer is responsible for that.
    kPushed,
    kPushedFirst,  // The item was added to an empty queue. The caller must wake the consumer.
  };
  // Creates a queue without a capacity, for items whose number is limited elsewhere.
  BoundedQueue() : count_max_(SIZE_MAX) {}
  explicit BoundedQueue(size_t count_max) : count_max_(count_max) {}

  // Adds `item` unless the queue is full.
  [[nodiscard]] PushResult TryPush(T&& item) {
    MutexLock lock(mu_);
    if (items_.size() >= count_max_) {
      return PushResult::kFull;
    }
    items_.push_back(std::move(item));
    return items_.size() == 1 ? PushResult::kPushedFirst : PushResult::kPushed;
  }
  // Adds `item` even if the queue is full. Use this only for items whose number is limited
  // elsewhere, such as the response to a request that was already admitted.
  PushResult Push(T&& item) {
    MutexLock lock(mu_);
    items_.push_back(std::move(item));
    return items_.size() == 1 ? PushResult::kPushedFirst : PushResult::kPushed;
  }
  // Moves items from the front of `items` into the queue until the queue is full. Returns the
  // number of items moved, and leaves the others unchanged. Sets `*first` to true if the queue was
  // empty before, in which case the caller must wake the consumer.
  [[nodiscard]] size_t TryPushSome(std::span<T> items, bool* first) {
    MutexLock lock(mu_);
    *first = items_.empty();
    const size_t capacity = count_max_ - std::min(count_max_, items_.size());
    const size_t taken = std::min(capacity, items.size());
    for (size_t i = 0; i < taken; ++i) {
      items_.push_back(std::move(items[i]));
    }
    return taken;
  }
  // Like Push(), but moves all of `*items` into the queue and leaves `*items` empty.
  PushResult PushAll(std::vector<T>* items) {
    MutexLock lock(mu_);
    const bool first = items_.empty();
    if (first) {
      items_.swap(*items);
    } else {
      for (T& item : *items) {
        items_.push_back(std::move(item));
      }
    }
    items->clear();
    return first ? PushResult::kPushedFirst : PushResult::kPushed;
  }
  // Moves all queued items into `*out`, replacing its content. Returns false if the queue was
  // empty. The two vectors are swapped, so the queue reuses the memory of `*out`.
  bool PopAll(std::vector<T>* out) {
    out->clear();
    MutexLock lock(mu_);
    items_.swap(*out);
    return !out->empty();
  }
  // Makes TryPush() and TryPushSome() reject all further items, so that the consumer can drain the
  // queue one last time.
  void Close() {
    MutexLock lock(mu_);
    count_max_ = 0;
  }
  size_t size() const {
    MutexLock lock(mu_);
    return items_.size();
  }

 private:
  mutable Mutex mu_;
  size_t count_max_ ABSL_GUARDED_BY(mu_);
  std::vector<T> items_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay
