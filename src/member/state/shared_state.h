// What the tasks of one member share: their queues and wake-ups, how far each has come, and the one
// way to say "this member must not go on".
#pragma once

#include <atomic>
#include <cstdint>
#include <thread>

#include "absl/functional/any_invocable.h"

#include "base/common/log.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "member/state/leadership.h"
#include "member/state/queues.h"
#include "member/state/repair_state.h"

namespace mainstay::server {

// Wakes a task that may not be started yet, or be gone already.
// Threads  Wake(): any. Open(), Close(): the owner. After Close() no call into the handle is
// running or will come.
class Waker {
 public:
  void Open(TaskHandle& handle) { handle_.store(&handle); }
  void Close() {
    handle_.store(nullptr);
    while (callers_.load() != 0) {
      std::this_thread::yield();  // a Wake() that has seen the handle: it takes a few instructions
                                  // more
    }
  }
  void Wake() {
    callers_.fetch_add(1);
    if (TaskHandle* handle = handle_.load()) {
      handle->Wake();
    }
    callers_.fetch_sub(1);
  }

 private:
  std::atomic<TaskHandle*> handle_{nullptr};
  std::atomic<int> callers_{0};
};

// A member's first fatal error. The task that raises it stops acknowledging; the others see it at
// their next step. Any thread may use it.
class Fatal {
 public:
  bool raised() const { return raised_.load(std::memory_order_acquire); }
  void Raise(Status status) {
    absl::AnyInvocable<void(const Status&)> then;
    {
      MutexLock lock(mu_);
      if (!status_.ok()) {
        return;
      }
      status_ = status;
      raised_.store(true, std::memory_order_release);
      then = std::move(then_);
    }
    MS_LOG(kError, "this member must not go on").Error(Message(status));
    if (then) {
      then(status);
    }
  }
  void OnRaise(absl::AnyInvocable<void(const Status&)> then) {
    Status status;
    {
      MutexLock lock(mu_);
      if (status_.ok()) {
        then_ = std::move(then);
        return;
      }
      status = status_;
    }
    then(status);
  }

 private:
  std::atomic<bool> raised_{false};
  Mutex mu_;
  Status status_ ABSL_GUARDED_BY(mu_);
  absl::AnyInvocable<void(const Status&)> then_ ABSL_GUARDED_BY(mu_);
};

struct SharedState {
  // True if the published view shows every acknowledged write, so that a read needs no barrier.
  bool ViewIsLinearizable() const {
    const uint64_t from = leadership.sole_voter_from().value();
    return from != 0 && repair.store_ok() && applied_index.load(std::memory_order_acquire) >= from;
  }

  // ---- written by "raft"
  Leadership leadership;
  std::atomic<uint64_t> commit_index{0};
  std::atomic<uint64_t> proposals_waiting{0};  // taken, and not committed yet
  // ---- written by "wal"
  std::atomic<uint64_t> persisted_seq{0};
  // ---- written by "apply"
  std::atomic<uint64_t> applied_index{0};
  std::atomic<uint64_t> applied_term{0};
  std::atomic<int64_t> revision{1};          // of the published view
  std::atomic<int64_t> store_used_bytes{0};  // what the quota measures
  std::atomic<uint64_t> installs{0};         // snapshots that became the store
  // ---- written by the threads that admit or answer a read barrier
  std::atomic<uint64_t> reads_pending{0};
  // ---- written by the owner
  std::atomic<bool> accepting{false};

  // Both are bounded by what the core hands out; Push() does not look at these numbers.
  WalQueue wal_queue{1 << 20};
  ApplyQueue apply_queue{1 << 22};
  Waker raft;
  Waker wal;
  Waker apply;
  Waker timer;
  RepairState repair;
  Fatal fatal;
};

}  // namespace mainstay::server
