// ValueLog: all records of a store, in files that are appended to, and packed when much of them is
// dead. A record is written once however large the store is, and read with one system call.
//
// Role        The owner keeps the rows, and with them the address at which the records end. It calls
//             Sync() before rows become durable.
// Invariants  I1 the files cover the addresses from 0 on without gap or overlap; the last is plain.
//             I2 the records from written_ on are in pending_, those before it in the files.
// Threads     Append(): one. CollectGarbage(): one at a time. Everything else: any.
// Errors      A failed write or sync is final. DataLoss as value_log_segment.h says, and for a lost file.
// Limits      A file takes a sixteenth of all, between the given size and 1 GiB: 50 GB are about a
//             hundred files. All of them are open.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/common/mutex.h"
#include "store/backend/backend.h"
#include "store/backend/value_log_segment.h"

namespace mainstay::backend {

class ValueLog {
 public:
  using Segments = std::vector<std::shared_ptr<ValueLogSegment>>;

  ValueLog(ValueLogDir dir, uint64_t segment_bytes_min)
      : dir_(std::move(dir)), segment_bytes_min_(segment_bytes_min) {}
  // Finds the records before `end`, and removes what a crash left beyond them.
  Status Open(uint64_t end, Index applied);
  // Removes the files that Open() found to be covered by a packed file. A crash during garbage
  // collection leaves such files, but so does a packed file from another copy of the store. So call
  // this only when the records have been verified, and not at the same time as CollectGarbage().
  Status RemoveCoveredSegments();

  // Keeps the records in memory, and returns how many bytes now wait for WriteOut().
  uint64_t Append(std::span<const NewRecord> records);
  // Writes at least what was appended before the call.
  Status WriteOut();
  // The same, durably.
  Status Sync();

  // While this is held, all records that can be read now can be read through it.
  std::shared_ptr<const Segments> Pin() const;
  // As Backend::ReadRecords(). `pinned` may be null.
  Status Read(const Segments* pinned, std::span<const RecordRef> refs, RecordVisitor visit) const;
  Buffer ReadCached(RecordRef ref) const;
  uint64_t bytes() const;

  // Ends the newest file if it has more than `bytes_min`, so that CollectGarbage() may pack it.
  void Seal(uint64_t bytes_min = 0);
  // Packs files that end at or before `end`. REQUIRES: `rows` are the job's, and name every live
  // record before `end`; they were durable at index `flushed`.
  Status CollectGarbage(
      const GarbageCollectionJob& job, Iterator& entries, uint64_t end, Index flushed, const Pacer& pacer);

 private:
  uint64_t BytesLocked() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void BeginSegment() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Buffer FindPending(RecordRef ref) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status WritePending() ABSL_EXCLUSIVE_LOCKS_REQUIRED(write_mu_);
  Status Replace(Extent addresses, std::span<const Extent> live, Index flushed, const Pacer& pacer);

  const ValueLogDir dir_;
  const uint64_t segment_bytes_min_;
  std::vector<std::string> covered_paths_;  // for RemoveCoveredSegments()

  Mutex write_mu_ ABSL_ACQUIRED_BEFORE(mu_);  // held while the disk is waited for
  Status write_failure_ ABSL_GUARDED_BY(write_mu_);
  Segments unsynced_ ABSL_GUARDED_BY(write_mu_);
  bool dir_unsynced_ ABSL_GUARDED_BY(write_mu_) = false;
  std::string scratch_ ABSL_GUARDED_BY(write_mu_);

  mutable Mutex mu_;
  std::shared_ptr<const Segments> segments_ ABSL_GUARDED_BY(mu_);
  std::deque<NewRecord> pending_ ABSL_GUARDED_BY(mu_);
  uint64_t written_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t end_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t segment_bytes_max_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace mainstay::backend
