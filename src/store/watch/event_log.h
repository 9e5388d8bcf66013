// EventLog keeps the events of the most recent revisions in memory. Hub::Publish() appends to the
// log, and the threads that serve watch streams read from it. Older revisions must be read from the
// MVCC store instead.
//
// Threads     Append() and Reset() run on the apply thread. The other methods are thread-safe.
// Limits      When the log grows beyond `bytes_max`, it evicts its oldest revisions. Beyond an
//             eighth of `bytes_max`, it also evicts revisions that are older than half a second. It
//             always keeps the newest revision. Decision D132 explains the two limits.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "store/mvcc/event.h"

namespace mainstay::watch {

// An immutable batch that holds all events of one revision.
class LoggedBatch {
 public:
  explicit LoggedBatch(mvcc::EventBatch batch);
  LoggedBatch(const LoggedBatch&) = delete;
  LoggedBatch& operator=(const LoggedBatch&) = delete;

  int64_t revision() const { return batch_.revision; }
  const std::vector<mvcc::Event>& events() const { return batch_.events; }
  // Returns the estimated memory usage of the batch.
  size_t bytes() const { return bytes_; }

 private:
  const mvcc::EventBatch batch_;
  size_t bytes_ = 0;
};

using BatchList = std::vector<std::shared_ptr<const LoggedBatch>>;

class EventLog {
 public:
  // Creates an empty log whose first appended revision will be `revision` + 1.
  EventLog(size_t bytes_max, int64_t revision) : bytes_max_(bytes_max), revision_(revision) {}

  // Appends `batches`, which hold one revision each. Evicts the oldest batches if the log then
  // exceeds its limits. `now` is the current time. Returns the evicted batches, so that the caller
  // can choose the thread that frees them.
  // REQUIRES: the batches have the consecutive revisions from revision() + 1 through `revision`.
  BatchList Append(std::vector<mvcc::EventBatch> batches, int64_t revision, MonoTime now);
  // Empties the log and returns its batches. The next appended revision must be `revision` + 1.
  BatchList Reset(int64_t revision);

  // Returns the log's current revision, which is the value that was last passed to the constructor,
  // Append() or Reset().
  int64_t revision() const;
  // Reads the batches that come after revision `after` into `*out`, oldest first. Stops after
  // `count_max` batches or once `bytes_max` bytes have been read.
  //
  // Returns false, with `*out` empty, if revision `after` + 1 has already been evicted. Always sets
  // `*base` to the revision just before the oldest batch in the log.
  bool ReadAfter(
      int64_t after, size_t count_max, size_t bytes_max, BatchList* out, int64_t* base) const;

 private:
  struct Entry {
    std::shared_ptr<const LoggedBatch> batch;
    MonoTime appended;
  };
  // Returns the size above which `oldest` is evicted.
  size_t BytesMax(const Entry& oldest, MonoTime now) const;

  const size_t bytes_max_;
  mutable Mutex mu_;
  int64_t revision_ ABSL_GUARDED_BY(mu_);
  size_t bytes_ ABSL_GUARDED_BY(mu_) = 0;
  std::deque<Entry> batches_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::watch
