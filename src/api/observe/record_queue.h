// RecordQueue carries audit records and spans from the event loops to a destination that may be
// slow or absent, such as a disk or a trace collector. BackgroundRecordQueue gives it a thread.
//
// Invariants  I1 Add() never waits for the destination.
//             I2 Records are written in the order in which they were added.
//             I3 Until Flush() is called, each record is queued, or counted as written or dropped.
// Threads     Add(), Flush() and Abandon() are thread-safe. The writer runs in RunOnce().
// Errors      If the writer returns Unavailable, the batch is written again after `retry_delay`.
//             After any other error, the batch is dropped. Errors are logged once a minute.
// Limits      A record that would exceed `bytes_max` is dropped.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"

#include "base/common/log_limit.h"
#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/executor.h"

namespace mainstay::api {

// Records that are written together.
struct RecordBatch {
  std::string bytes;   // The records, concatenated.
  uint64_t count = 0;  // The number of records in `bytes`.
  MonoTime began{};    // When the first record was added.
  // The number of records that were dropped directly after these, because the queue was full.
  uint64_t dropped = 0;
  WallTime dropped_at{};  // When the first of them was dropped.
};

class RecordQueue : public Task {
 public:
  struct Params {
    size_t bytes_max;
    // A batch is written once it has `batch_bytes`, or once its first record has waited for `delay`.
    size_t batch_bytes;
    std::chrono::nanoseconds delay;
    std::chrono::nanoseconds retry_delay;
    // Writes one batch, and may block. Returns the number of records that the destination has
    // rejected, which count as dropped. The writer must own everything that it uses, because it can
    // still be running after Abandon().
    absl::AnyInvocable<StatusOr<uint64_t>(const RecordBatch&)> write;
    std::string_view failure_message;  // The message of the log line about a failed write.
    const Clock& clock;
    Counter& written;
    Counter& dropped;
  };
  explicit RecordQueue(Params params) : p_(std::move(params)) {}

  // Queues `record`, or drops it if the queue is full. Returns true if the caller must wake this
  // task.
  [[nodiscard]] bool Add(std::string_view record);
  // Makes the task write all queued records without delay, and stop retrying. The caller must wake
  // the task.
  void Flush();
  struct Unwritten {
    uint64_t records = 0;
    bool writer_hangs = false;
  };
  // Waits up to `timeout` of real time for the queue to become empty, and then discards what is
  // left. Afterwards, the queue neither uses the counters nor logs. REQUIRES: Flush() was called.
  Unwritten Abandon(std::chrono::nanoseconds timeout);

  bool RunOnce() override;
  MonoTime NextWake() const override;

 private:
  MonoTime DueAt() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  bool IsOpen(const RecordBatch& batch) const;

  Params p_;
  mutable Mutex mu_;
  CondVar progressed_;
  std::deque<RecordBatch> batches_ ABSL_GUARDED_BY(mu_);
  // The batch that is being written, or that waits for a retry. Only RunOnce() changes it.
  std::optional<RecordBatch> current_;
  // The size and the number of the records in `batches_` and `current_`.
  size_t bytes_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t count_ ABSL_GUARDED_BY(mu_) = 0;
  MonoTime retry_at_ ABSL_GUARDED_BY(mu_){};
  LogLimit failure_lines_ ABSL_GUARDED_BY(mu_){std::chrono::minutes(1)};
  bool flushing_ ABSL_GUARDED_BY(mu_) = false;
  bool abandoned_ ABSL_GUARDED_BY(mu_) = false;
};

// A RecordQueue with its own thread.
class BackgroundRecordQueue {
 public:
  // Starts the thread, which is called `name`. `params.clock` must be the system clock.
  BackgroundRecordQueue(const char* name, RecordQueue::Params params);
  BackgroundRecordQueue(const BackgroundRecordQueue&) = delete;
  BackgroundRecordQueue& operator=(const BackgroundRecordQueue&) = delete;
  // Writes the queued records, but waits for at most five seconds.
  ~BackgroundRecordQueue();

  // Like RecordQueue::Add(). Thread-safe.
  void Add(std::string_view record) {
    if (queue_->Add(record)) {
      thread_->Wake();
    }
  }

 private:
  const char* const name_;
  const std::shared_ptr<RecordQueue> queue_;
  std::unique_ptr<TaskHandle> thread_;
};

}  // namespace mainstay::api
