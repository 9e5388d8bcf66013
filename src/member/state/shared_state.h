// The state that the threads of one member share: their queues, their wake-up handles, their
// progress counters, and the fatal error that stops the member.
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

// Wakes a task. It is safe to use before the task has started and after the task has stopped.
//
// Any thread may call Wake(). Only the task's owner calls Open() and Close(). After Close()
// returns, no call into the handle is running and none will start.
class Waker {
 public:
  void Open(TaskHandle& handle) { handle_.store(&handle); }
  void Close() {
    handle_.store(nullptr);
    while (callers_.load() != 0) {
      // A Wake() call has already loaded the handle. It finishes within a few instructions.
      std::this_thread::yield();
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

// Holds the first fatal error of a member. The task that raises the error stops acknowledging
// writes, and the other tasks notice it at their next step. All methods are thread-safe.
class Fatal {
 public:
  bool raised() const { return raised_.load(std::memory_order_acquire); }
  // Records and logs `status`, and calls the OnRaise() callback. Only the first call has an effect.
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
    MS_LOG(kError, "fatal error; this member must stop").Error(Message(status));
    if (then) {
      then(status);
    }
  }
  // Registers the callback for the fatal error. Calls it immediately if the error was already
  // raised.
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
  // Returns true if the published view of the store shows every acknowledged write, so that a
  // linearizable read needs no ReadIndex round.
  bool ViewIsLinearizable() const {
    const uint64_t from = leadership.sole_voter_from().value();
    return from != 0 && repair.store_ok() && applied_index.load(std::memory_order_acquire) >= from;
  }

  // ---- Written by the raft thread
  Leadership leadership;
  std::atomic<uint64_t> commit_index{0};
  // Proposals that were accepted but are not committed yet.
  std::atomic<uint64_t> proposals_waiting{0};
  // ---- Written by the wal thread
  std::atomic<uint64_t> persisted_seq{0};
  // ---- Written by the apply thread
  std::atomic<uint64_t> applied_index{0};
  std::atomic<uint64_t> applied_term{0};
  std::atomic<int64_t> revision{1};  // Revision of the store's published view.
  std::atomic<int64_t> store_used_bytes{0};  // The store size that counts against the quota.
  std::atomic<uint64_t> installs{0};  // Number of snapshots installed since startup.
  // ---- Written by the threads that admit or complete a linearizable read
  std::atomic<uint64_t> reads_pending{0};
  // ---- Written by the member when it starts and stops
  std::atomic<bool> accepting{false};

  // The Raft core limits how much it puts into these two queues. Push() does not enforce the
  // capacities given here.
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
