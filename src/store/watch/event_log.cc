#include "store/watch/event_log.h"

#include <utility>

#include "base/common/check.h"

namespace mainstay::watch {
namespace {

// Estimated memory usage of one event, in addition to its encoded key-values.
constexpr size_t kEventOverheadBytes = 320;
// A watcher that keeps up has received an event long before the event reaches this age.
constexpr auto kStaleAge = std::chrono::milliseconds(500);

}  // namespace

LoggedBatch::LoggedBatch(mvcc::EventBatch batch) : batch_(std::move(batch)) {
  for (const mvcc::Event& event : batch_.events) {
    bytes_ += event.kv.size() + event.prev_kv.size() + kEventOverheadBytes;
  }
}

size_t EventLog::BytesMax(const Entry& oldest, MonoTime now) const {
  return now - oldest.appended > kStaleAge ? bytes_max_ / 8 : bytes_max_;
}

BatchList EventLog::Append(std::vector<mvcc::EventBatch> batches, int64_t revision, MonoTime now) {
  BatchList logged;
  logged.reserve(batches.size());
  for (mvcc::EventBatch& batch : batches) {
    logged.push_back(std::make_shared<const LoggedBatch>(std::move(batch)));
  }
  BatchList dropped;
  MutexLock lock(mu_);
  for (auto& batch : logged) {
    MS_CHECK_EQ(batch->revision(), revision_ + 1);
    revision_ = batch->revision();
    bytes_ += batch->bytes();
    batches_.push_back({std::move(batch), now});
  }
  MS_CHECK_EQ(revision_, revision);
  while (batches_.size() > 1 && bytes_ > BytesMax(batches_.front(), now)) {
    bytes_ -= batches_.front().batch->bytes();
    dropped.push_back(std::move(batches_.front().batch));
    batches_.pop_front();
  }
  return dropped;
}

BatchList EventLog::Reset(int64_t revision) {
  BatchList dropped;
  MutexLock lock(mu_);
  for (; !batches_.empty(); batches_.pop_front()) {
    dropped.push_back(std::move(batches_.front().batch));
  }
  bytes_ = 0;
  revision_ = revision;
  return dropped;
}

int64_t EventLog::revision() const {
  MutexLock lock(mu_);
  return revision_;
}

bool EventLog::ReadAfter(
    int64_t after, size_t count_max, size_t bytes_max, BatchList* out, int64_t* base) const {
  out->clear();
  MutexLock lock(mu_);
  *base = revision_ - static_cast<int64_t>(batches_.size());
  if (after < *base) {
    return false;
  }
  size_t bytes = 0;
  for (auto i = static_cast<size_t>(after - *base); i < batches_.size(); ++i) {
    if (out->size() >= count_max || bytes >= bytes_max) {
      break;
    }
    bytes += batches_[i].batch->bytes();
    out->push_back(batches_[i].batch);
  }
  return true;
}

}  // namespace mainstay::watch
