// ResponseQueue: passes the answers of a stream from its reader thread to the caller, and lets the
// caller stop that thread at any point where it waits.
//
// Threads  Next(), done() and Stop(): any. All else: the reader thread.
// Limits   `count_max` answers. The reader then waits, or drops the oldest.
#pragma once

#include <grpcpp/client_context.h>

#include <chrono>
#include <deque>
#include <optional>
#include <utility>

#include "base/common/mutex.h"

namespace mainstay::client {

enum class WhenFull { kWait, kDropOldest };

template <class Answer>
class ResponseQueue {
 public:
  ResponseQueue(size_t count_max, WhenFull when_full)
      : count_max_(count_max), when_full_(when_full) {}

  // Nullopt at the end, or after `timeout` unless that is zero.
  std::optional<Answer> Next(std::chrono::nanoseconds timeout) {
    MutexLock lock(mu_);
    const auto ready = [this]()
                           ABSL_NO_THREAD_SAFETY_ANALYSIS { return !answers_.empty() || stopped_; };
    if (timeout.count() == 0) {
      changed_.wait(mu_, ready);
    } else {
      changed_.wait_for(mu_, timeout, ready);
    }
    if (answers_.empty()) {
      return std::nullopt;
    }
    Answer answer = std::move(answers_.front().first);
    DropOldest();
    changed_.notify_all();
    return answer;
  }
  bool done() {
    MutexLock lock(mu_);
    return stopped_ && answers_.empty();
  }
  // Cancels the call and ends all waits. The reader also calls it when it ends.
  void Stop() {
    MutexLock lock(mu_);
    stopped_ = true;
    if (call_ != nullptr) {
      call_->TryCancel();
    }
    changed_.notify_all();
  }

  bool stopped() {
    MutexLock lock(mu_);
    return stopped_;
  }
  void Push(Answer answer, size_t counts_as = 1) {
    MutexLock lock(mu_);
    while (count_ >= count_max_ && !stopped_) {
      when_full_ == WhenFull::kWait ? changed_.wait(mu_) : DropOldest();
    }
    answers_.emplace_back(std::move(answer), counts_as);
    count_ += counts_as;
    changed_.notify_all();
  }
  // Sets the call that Stop() cancels, or null. Returns false if stopped.
  bool SetCall(grpc::ClientContext* call) {
    MutexLock lock(mu_);
    call_ = stopped_ ? nullptr : call;
    return !stopped_;
  }
  // Returns false if stopped.
  bool Pause(std::chrono::nanoseconds pause) {
    MutexLock lock(mu_);
    return !changed_.wait_for(mu_, pause,
                              [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS { return stopped_; });
  }

 private:
  void DropOldest() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    count_ -= answers_.front().second;
    answers_.pop_front();
  }

  const size_t count_max_;
  const WhenFull when_full_;
  Mutex mu_;
  CondVar changed_;
  std::deque<std::pair<Answer, size_t>> answers_ ABSL_GUARDED_BY(mu_);
  size_t count_ ABSL_GUARDED_BY(mu_) = 0;
  bool stopped_ ABSL_GUARDED_BY(mu_) = false;
  grpc::ClientContext* call_ ABSL_GUARDED_BY(mu_) = nullptr;
};

}  // namespace mainstay::client
