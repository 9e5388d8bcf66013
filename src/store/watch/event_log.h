// EventLog: the newest revisions' events, shared by all shards, bounded in bytes.
//
// Threads     Append(), Reset(): "apply"; the rest: any.
// Limits      `bytes_max`: beyond it the oldest revisions leave; watchers that still need them read
//             history.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "base/common/mutex.h"
#include "store/mvcc/event.h"

namespace mainstay::watch {

// The events of one revision.
class LoggedBatch {
 public:
  explicit LoggedBatch(mvcc::EventBatch batch);
  LoggedBatch(const LoggedBatch&) = delete;
  LoggedBatch& operator=(const LoggedBatch&) = delete;

  int64_t revision() const { return batch_.revision; }
  const std::vector<mvcc::Event>& events() const { return batch_.events; }
  size_t bytes() const { return bytes_; }

 private:
  const mvcc::EventBatch batch_;
  size_t bytes_ = 0;
};

using BatchList = std::vector<std::shared_ptr<const LoggedBatch>>;

class EventLog {
 public:
  EventLog(size_t bytes_max, int64_t revision) : bytes_max_(bytes_max), revision_(revision) {}

  // The next revisions. REQUIRES: they follow the last one without a gap and end at `revision`.
  void Append(std::vector<mvcc::EventBatch> batches, int64_t revision);
  // Forgets everything; the next revision will be `revision` + 1.
  void Reset(int64_t revision);

  int64_t revision() const;
  // Revisions > `after`, at most `count_max`, stopping after the one that reaches `bytes_max`.
  // False (and nothing) if the log no longer holds all of them; `*base` is then the revision before
  // the first one it holds.
  bool ReadAfter(
      int64_t after, size_t count_max, size_t bytes_max, BatchList* out, int64_t* base) const;

 private:
  const size_t bytes_max_;
  mutable Mutex mu_;
  int64_t revision_ ABSL_GUARDED_BY(mu_);
  size_t bytes_ ABSL_GUARDED_BY(mu_) = 0;
  std::deque<std::shared_ptr<const LoggedBatch>> batches_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::watch
