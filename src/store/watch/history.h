// HistorySource is the interface through which a watcher that has fallen behind reads past events.
// StoreHistory (store_history.h) implements it on top of the MVCC store. Tests implement it with
// in-memory containers.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "base/common/error.h"
#include "store/mvcc/event.h"

namespace mainstay::watch {

// The past events that one HistorySource::Read() call returns.
struct HistoryChunk {
  std::vector<mvcc::EventBatch> batches;  // One batch per revision, in ascending order.
  // The chunk holds every event from Request::from through this revision.
  int64_t last_revision = 0;
  // If rest.first_sub is not 0, the last batch is only a part of the revision after
  // `last_revision`.
  mvcc::RevisionRest rest = {};
};

class HistorySource {
 public:
  struct Request {
    // The first and the last revision to read. REQUIRES: 1 < from <= to.
    int64_t from = 0;
    int64_t to = 0;
    // Size limit for the returned events. The read stops at the end of the revision that reaches
    // this limit, so at least one revision is returned.
    size_t bytes_max = 0;
    // If true, Event::prev_kv is filled in for every event that does not create its key. Events at
    // the compacted revision are an exception, because compaction has removed their previous
    // values.
    bool prev_kv = false;
    mvcc::RevisionPart part = {};
  };
  virtual ~HistorySource() = default;
  // Reads the events of the requested revisions. If revision `from` is not visible in the store
  // yet, returns an empty chunk with last_revision = from - 1. Returns kCompacted if `from` is
  // below oldest_revision(), and another error if the read fails. Thread-safe, and may block
  // on disk I/O.
  virtual ErrorOr<HistoryChunk> Read(const Request& request) = 0;
  // Returns the revision of the last compaction, which is the oldest revision at which a new
  // watcher can start. Thread-safe, and never blocks.
  virtual int64_t compacted_revision() const = 0;
  // Asks that Read() ignore later compactions for as long as the result exists. The source may
  // give up the revisions earlier. Thread-safe, and never blocks.
  virtual std::shared_ptr<const void> Retain() { return nullptr; }
  // Returns the oldest revision that Read() accepts. Thread-safe, and never blocks.
  virtual int64_t oldest_revision() { return compacted_revision(); }
};

}  // namespace mainstay::watch
