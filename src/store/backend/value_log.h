// ValueLog stores records (encoded key-values) in a sequence of files called segments. New records
// are appended to the last segment, which is called active. The earlier segments are sealed, which
// means read-only. Garbage collection replaces sealed segments by "compacted" segments that hold
// only the live records. Records are compressed when they are written to a segment, but addresses
// and the limits below count uncompressed bytes. Reading a record takes one or two system calls.
//
// Role        The RocksDB backend owns the value log. The backend keeps the entries that refer to
//             the records, and the value log's end address, in RocksDB. It calls Sync() before
//             those entries become durable.
// Invariants  I1 The segments cover the addresses from 0 on, without gaps or overlaps. The last
//                segment is never a compacted one.
//             I2 Records before written_ are in the segments. All later records are in pending_.
// Threads     Only one thread may call Append(), and only one CollectGarbage() may run at a time.
//             The other methods are thread-safe.
// Errors      A failed write or sync is fatal. DataLoss means that a segment is corrupt or missing.
// Limits      A segment grows to a sixteenth of the value log's size, but at least to
//             `segment_bytes_min` and at most to 1 GiB. So 50 GB need about a hundred segments. All
//             segment files are kept open.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/work_control.h"
#include "store/backend/backend.h"
#include "store/backend/value_log_segment.h"

namespace mainstay::backend {

class ValueLog {
 public:
  using Segments = std::vector<std::shared_ptr<ValueLogSegment>>;

  ValueLog(ValueLogDir dir, uint64_t segment_bytes_min)
      : dir_(std::move(dir)), segment_bytes_min_(segment_bytes_min) {}
  // Opens the segments that hold the addresses before `end`, and removes any data that a crash left
  // beyond `end`. `applied` is the store's applied index. Returns DataLoss if records are missing,
  // and FailedPrecondition if there is an uncompressed segment.
  Status Open(uint64_t end, Index applied);
  // Implements Backend::AdoptSegments(). REQUIRES: the value log is empty, and no other thread
  // uses it.
  Status Adopt(const ValueLogIdentity& identity, Index applied);
  // Deletes leftover segment files. A crash during garbage collection can leave old segments on
  // disk next to the new segment that replaces them. Open() does not delete the old segments,
  // because the new segment has not been verified at that point.
  // REQUIRES: all live records have been verified, and CollectGarbage() is not running.
  Status RemoveCoveredSegments();

  // Appends the records to a buffer in memory. Returns the total size of all buffered records,
  // which WriteOut() has yet to write to the files.
  uint64_t Append(std::span<const NewRecord> records);
  // Writes all records appended so far to the segment files, without syncing them.
  Status WriteOut();
  // Writes all records appended so far to the segment files, and makes them durable.
  Status Sync();

  // Returns the current list of segments, for use with Read(). While the caller holds the list, all
  // records in these segments stay readable, even if garbage collection removes them from the value
  // log.
  std::shared_ptr<const Segments> Pin() const;
  // Implements Backend::ReadRecords(). `pinned` is a result of Pin(), or null for the current
  // segments.
  Status Read(const Segments* pinned, std::span<const RecordRef> refs, RecordVisitor visit) const;
  // Verifies the compressed blocks from the address `from` to the end of `refs`, without
  // decompressing them. A segment that fails becomes suspect, which VerifyRecords() takes into
  // account. Returns an error only if `control` cancels the work.
  Status CheckBlocks(const Segments& pinned,
                     uint64_t from,
                     std::span<const RecordRef> refs,
                     const WorkControl& control) const;
  // Verifies those of `refs` for which the checksum of a compressed block does not vouch. Returns
  // the errors of Read(). REQUIRES: all blocks up to the end of `refs` have been verified.
  Status VerifyRecords(const Segments& pinned, std::span<const RecordRef> refs) const;
  // Implements Backend::CopySegments(). `pinned` is a result of Pin().
  StatusOr<std::unique_ptr<SegmentCopy>> Copy(std::shared_ptr<const Segments> pinned);
  // Implements Backend::ReadCachedRecord().
  Buffer ReadCached(RecordRef ref) const;
  // Returns the uncompressed size of all records, including their headers and garbage.
  uint64_t bytes() const;
  // Returns the disk space of the same records. Those that are still buffered count in full.
  uint64_t stored_bytes() const;
  // Implements Backend::PinnedBytes().
  uint64_t pinned_bytes() const;
  const ValueLogDir& dir() const { return dir_; }
  uint64_t segment_bytes_min() const { return segment_bytes_min_; }

  // Ends ("seals") the current segment and starts a new one, if the current segment is larger than
  // `bytes_min`. Call this before CollectGarbage(), which skips the current segment.
  void Seal(uint64_t bytes_min = 0);
  // Removes the garbage from the segments that end at or before the address `end`. The iterator
  // `entries` yields the backend entries, and a record is garbage if none of them points to it.
  // REQUIRES: `entries` covers the key range [job.lower, job.upper).
  // REQUIRES: the store is durable up to the Raft index `flushed`, and `entries` still includes
  // every backend entry that was deleted after that index. A crash could undo those deletions, so
  // their records must be kept.
  Status CollectGarbage(const GarbageCollectionJob& job,
                        Iterator& entries,
                        uint64_t end,
                        Index flushed,
                        const WorkControl& control);

 private:
  // Returns the first part of `refs`, up to the first record that is still buffered in memory.
  std::span<const RecordRef> OnDisk(std::span<const RecordRef> refs) const;
  uint64_t BytesLocked() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void BeginSegment() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Buffer FindPending(RecordRef ref) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status WritePending() ABSL_EXCLUSIVE_LOCKS_REQUIRED(write_mu_);
  // Deletes the segment file at `path`. Aborts the process unless the file is
  // obsolete: it must start at or after the end of the value log, or a compacted segment must have
  // replaced it.
  Status RemoveObsoleteSegment(const std::string& path);
  // Replaces the segments that cover `addresses` by one compacted segment, which holds only the
  // records in the address ranges `live`.
  Status Replace(Extent addresses,
                 std::span<const Extent> live,
                 Index flushed,
                 const WorkControl& control);
  // Returns ResourceExhausted if a copy of the `live_bytes` in `addresses` is known not to fit into
  // `free` bytes. Returns Unavailable if space is short and a snapshot would keep the originals.
  Status CheckCopyHelps(Extent addresses, uint64_t live_bytes, uint64_t free) const;

  ValueLogDir dir_;  // Only Adopt() changes it.
  const uint64_t segment_bytes_min_;
  // Paths of the old segment files that garbage collection replaced, but did not delete before a
  // crash. Open() finds them, and RemoveCoveredSegments() deletes them.
  std::vector<std::string> covered_paths_;
  std::atomic<bool> collecting_ = false;   // True while CollectGarbage() runs.
  std::atomic<bool> copy_failed_ = false;  // True if the next Copy() has to return null.
  struct FailedCopy {
    uint64_t live_bytes, free;
  };
  // The copies that have run out of space since the last complete collection, by first address.
  std::map<uint64_t, FailedCopy> failed_copies_;

  // Serializes writes and syncs. Unlike mu_, it is held during disk I/O.
  Mutex write_mu_ ABSL_ACQUIRED_BEFORE(mu_);
  Status write_failure_ ABSL_GUARDED_BY(write_mu_);
  // The segment that was written last, until it has been sealed and its file has been completed.
  std::shared_ptr<ValueLogSegment> unfinished_ ABSL_GUARDED_BY(write_mu_);
  Segments unsynced_ ABSL_GUARDED_BY(write_mu_);
  bool dir_unsynced_ ABSL_GUARDED_BY(write_mu_) = false;
  std::string scratch_ ABSL_GUARDED_BY(write_mu_);

  mutable Mutex mu_;
  std::shared_ptr<const Segments> segments_ ABSL_GUARDED_BY(mu_);
  mutable std::vector<std::weak_ptr<const Segments>> pins_ ABSL_GUARDED_BY(mu_);  // From Pin().
  // The segments that garbage collection has deleted, with their disk space.
  std::vector<std::pair<std::weak_ptr<ValueLogSegment>, uint64_t>> deleted_ ABSL_GUARDED_BY(mu_);
  std::deque<NewRecord> pending_ ABSL_GUARDED_BY(mu_);
  uint64_t written_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t end_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t segment_bytes_max_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace mainstay::backend
