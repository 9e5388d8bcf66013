#include "api/observe/record_queue.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "base/env/background_task.h"
#include "net/io/detached_thread.h"

namespace mainstay::api {
namespace {

constexpr std::chrono::seconds kFinalFlushMax(5);

}  // namespace

// Returns true if more records can be appended to `batch`.
bool RecordQueue::IsOpen(const RecordBatch& batch) const {
  return batch.bytes.size() < p_.batch_bytes && batch.dropped == 0;
}

bool RecordQueue::Add(std::string_view record) {
  MutexLock lock(mu_);
  const MonoTime due_before = DueAt();
  const bool fits = bytes_ + record.size() <= p_.bytes_max;
  if (batches_.empty() || (fits && !IsOpen(batches_.back()))) {
    batches_.emplace_back().began = p_.clock.Now();
  }
  RecordBatch& batch = batches_.back();
  if (fits) {
    batch.bytes += record;
    ++batch.count;
    bytes_ += record.size();
    ++count_;
  } else {
    batch.dropped_at = batch.dropped == 0 ? p_.clock.WallNow() : batch.dropped_at;
    ++batch.dropped;
    p_.dropped.Add();
  }
  return DueAt() < due_before;
}

// Returns the time at which the next write is due.
MonoTime RecordQueue::DueAt() const {
  if (abandoned_ || (!current_.has_value() && batches_.empty())) {
    return kNever;
  }
  if (flushing_) {
    return MonoTime(0);
  }
  if (current_.has_value()) {
    return retry_at_;
  }
  const RecordBatch& oldest = batches_.front();
  return IsOpen(oldest) ? oldest.began + p_.delay : oldest.began;
}

MonoTime RecordQueue::NextWake() const {
  MutexLock lock(mu_);
  return DueAt();
}

bool RecordQueue::RunOnce() {
  {
    MutexLock lock(mu_);
    if (DueAt() > p_.clock.Now()) {
      return false;
    }
    if (!current_.has_value()) {
      current_ = std::move(batches_.front());
      batches_.pop_front();
    }
  }
  const StatusOr<uint64_t> rejected = p_.write(*current_);
  MutexLock lock(mu_);
  if (abandoned_) {
    return false;
  }
  const MonoTime now = p_.clock.Now();
  if (!rejected.ok() && (failure_lines_.Allow(now) || flushing_)) {
    MS_LOG(kWarn, p_.failure_message).Error(Message(rejected.status())).Unsigned("queued", count_);
  }
  if (absl::IsUnavailable(rejected.status())) {
    retry_at_ = now + p_.retry_delay;
    abandoned_ = flushing_;
  } else {
    const uint64_t dropped = std::min(rejected.value_or(UINT64_MAX), current_->count);
    p_.dropped.Add(static_cast<double>(dropped));
    p_.written.Add(static_cast<double>(current_->count - dropped));
    bytes_ -= current_->bytes.size();
    count_ -= current_->count;
    current_.reset();
  }
  progressed_.notify_all();
  return true;
}

void RecordQueue::Flush() {
  MutexLock lock(mu_);
  flushing_ = true;
}

RecordQueue::Unwritten RecordQueue::Abandon(std::chrono::nanoseconds timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  MutexLock lock(mu_);
  while (DueAt() != kNever && progressed_.wait_until(mu_, deadline) != std::cv_status::timeout) {
  }
  const Unwritten unwritten{.records = count_, .writer_hangs = DueAt() != kNever};
  abandoned_ = true;
  batches_.clear();
  return unwritten;
}

BackgroundRecordQueue::BackgroundRecordQueue(const char* name, RecordQueue::Params params)
    : name_(name),
      queue_(std::make_shared<RecordQueue>(std::move(params))),
      thread_(StartBackgroundTask(name, *queue_, SystemClock())) {}

BackgroundRecordQueue::~BackgroundRecordQueue() {
  queue_->Flush();
  thread_->Wake();
  const RecordQueue::Unwritten unwritten = queue_->Abandon(kFinalFlushMax);
  if (unwritten.records > 0) {
    MS_LOG(kWarn, "dropped the records that could not be written before shutdown")
        .Str("queue", name_)
        .Unsigned("records", unwritten.records);
  }
  if (!unwritten.writer_hangs) {
    return;
  }
  // The thread hangs in a write or in a DNS lookup, so leave it to another thread to join it.
  // The pair destroys the thread's handle before the queue.
  const Status detached =
      net::RunDetached(name_, [owned = std::pair(queue_, std::move(thread_))] { (void)owned; });
  if (!detached.ok()) {
    MS_LOG(kWarn, "had to wait for a queue's thread").Str("queue", name_).Error(Message(detached));
  }
}

}  // namespace mainstay::api
