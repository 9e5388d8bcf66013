// ValueLogJobs runs the two jobs that need both a backend's entries and its value log: garbage
// collection and verification. The jobs do not depend on how the entries are stored, so the RocksDB
// backend and the simulator's backend share them.
//
// Threads     All methods are thread-safe. They run on the calling thread and block on disk I/O.
// Errors      DataLoss means that an entry or a record is corrupt, or that a record is missing.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <utility>

#include "base/common/mutex.h"
#include "store/backend/backend.h"
#include "store/backend/value_log.h"

namespace mainstay::backend {

// The progress of a scan that verifies value log records against the entries that refer to them.
struct ValueScan {
  std::string next_key;  // Key of the first entry that has not been checked yet.
  // The value log address at which the scan stops. Records beyond it were written after the scan
  // was requested.
  uint64_t end_address = 0;
  ValueCheck check = ValueCheck::kStoredBytes;
  uint64_t checked_address = 0;  // The end of the last record that has been checked.
  bool done = false;
};

class ValueLogJobs {
 public:
  // `backend` owns `value_log`, and both must outlive this object. `sync` calls ValueLog::Sync()
  // and records a failure as the backend's fatal error.
  ValueLogJobs(Backend& backend, ValueLog& value_log, std::function<Status()> sync)
      : backend_(backend), value_log_(value_log), sync_(std::move(sync)) {}

  // Flushes the backend and removes the records that no entry refers to any more. Returns the
  // errors of Backend::CollectGarbage(), and ResourceExhausted if the disk is nearly full.
  Status CollectGarbage(const GarbageCollectionJob& job);
  // Verifies the records of the next chunk of entries, and advances `scan` past them. After the
  // last chunk, deletes the old segments that an interrupted garbage collection has left behind.
  // REQUIRES: `entries` covers [scan->next_key, job.upper) of a snapshot that pins `segments`.
  Status VerifyChunk(const CheckJob& job,
                     Iterator& entries,
                     const ValueLog::Segments& segments,
                     ValueScan* scan,
                     const WorkControl& control);

 private:
  Backend& backend_;
  ValueLog& value_log_;
  const std::function<Status()> sync_;
  Mutex removal_mu_;  // Held by the job that may delete segments.
};

}  // namespace mainstay::backend
