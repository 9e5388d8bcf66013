// The write-ahead log (WAL) stores the Raft log on disk. It uses etcd's format, a sequence of
// segment files with checksummed records, so etcd's own tools can read it.
//
// Role        The "wal" thread appends through Writer. Recover() reads the WAL at startup. Later,
//             Writer::Read() serves entries to slow followers and to a store that is behind.
// Invariants  I1 After any crash, Recover() finds everything that was appended before a successful
//                Sync().
//             I2 Entry indexes are contiguous, except as in I4. An entry whose index is already in
//                the WAL replaces that entry and all later ones.
//             I3 One running checksum continues across all segments.
//             I4 The WAL restarts after index S if a segment named for S begins with a snapshot
//                record for S. It also restarts at a snapshot record that is beyond the last entry.
//             I5 The sync marks (sync_mark.h) never point beyond the durable data.
//             I6 Segment sequence numbers ascend, and a segment is fully synced before the next one
//                begins.
// Threads     One thread uses a Writer. Only PrepareNext() and Read() may run concurrently on other
//             threads.
// Errors      After a failed write or sync, every later write returns that error, and nothing is
//             retried. Recover() cuts off a torn write that lies beyond the sync marks. For any
//             other corruption it returns DataLoss with the file and offset. If the WAL and the
//             sync marks belong to different members, it returns FailedPrecondition. In both cases
//             it changes no file.
// Limits      A record holds at most kRecordBytesMax.
// Sources     docs/internals/on-disk-format.md describes the format.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/common/types.h"
#include "base/env/file_system.h"
#include "raft/types.h"
#include "store/wal/entry_offsets.h"
#include "store/wal/sync_mark.h"

namespace mainstay::wal {

inline constexpr uint64_t kRecordBytesMax = 512 << 20;

struct LogOptions {
  // A new segment is started once the current one reaches this size.
  uint64_t segment_bytes = 64'000'000;
  bool unsafe_no_fsync = false;
  // The number of newest segments to keep even after Release(). On a nearly full disk, only one is
  // kept. If 0, segments are never deleted.
  uint64_t segments_kept = 1;
  // The directory of the sync marks. Empty for a WAL that has none, such as one written by etcd.
  std::string marks_dir{};
  // Optional metrics that the Writer updates.
  Histogram* sync_seconds = nullptr;
  Histogram* write_seconds = nullptr;
  Gauge* bytes_written = nullptr;
};

// One segment file. `sequence` and `first`, its first Raft index, come from the file name.
struct Segment {
  uint64_t sequence;
  Index first;
  std::string name;
};

// The state that is recovered from a WAL.
struct Contents {
  Metadata metadata;
  raft::HardState hard_state;
  // The newest snapshot record at or below the commit index, or zero if there is none.
  raft::SnapshotMeta snapshot;
  raft::EntryId before;  // The entry that precedes `entries`. Its term is 0 if unknown.
  std::vector<raft::Entry> entries;  // Entries with consecutive indexes.
};

// Appends to a WAL. Use Create() for a new WAL, and Recover() for an existing one.
class Writer {
 public:
  // Creates a new WAL in the existing directory `dir`. Returns FailedPrecondition if it has a WAL.
  static StatusOr<std::unique_ptr<Writer>> Create(FileSystem& fs,
                                                  std::string dir,
                                                  Metadata metadata,
                                                  LogOptions options);
  // Replaces the WAL in `dir` by a new one with `contents`, whose entries must follow its snapshot.
  // The old segments are renamed to *.damaged. A crash leaves either the old WAL or the new one.
  static Status Rebuild(FileSystem& fs,
                        std::string dir,
                        const Contents& contents,
                        LogOptions options);
  ~Writer();

  // Appends entries and, if given, a new hard state. They are durable only after Sync(). A large
  // batch may be partly written and synced already during this call.
  Status Append(std::span<const raft::Entry> entries, const std::optional<raft::HardState>& state);
  // Appends a snapshot record, which states that the store holds all entries up to `meta`. The
  // record is durable after the next Sync().
  Status SaveSnapshot(const raft::SnapshotMeta& meta);
  // Discards all entries and restarts the WAL after the snapshot `meta`. The change is durable on
  // return, and a crash leaves either the old WAL or the new one.
  // REQUIRES: the store durably holds everything up to `meta`.
  Status Restart(const raft::SnapshotMeta& meta, const raft::HardState& state);
  // Writes the appended records to the file without syncing. They then survive a process crash, but
  // not a power failure.
  Status Write();
  // Writes all appended records and makes them durable. Then starts a new segment if the current
  // one is full, or if the current one was not zeroed in advance and a zeroed one is ready.
  Status Sync();
  // Returns true if the caller should now run PrepareNext() in the background. It returns false
  // during the first writes after startup, which should not compete with zeroing for the disk. It
  // also returns false while a zeroed segment is still mostly empty, and while syncs are so large
  // that zeroing would cost more than it saves.
  bool wants_next() const;
  // Creates the next segment file and fills it with zeros, so that syncing it later needs no file
  // system metadata updates. A failure is harmless: the Writer then creates the file when it needs
  // it.
  void PrepareNext();
  // Returns the path of a segment that has just become old enough that it is unlikely to be read,
  // or an empty string. Each path is returned once. The caller can evict that file from the page
  // cache.
  std::string TakeColdSegment() { return std::exchange(cold_segment_, {}); }
  // Deletes the segments that hold only entries below `index`, except for those that
  // LogOptions::segments_kept retains.
  Status Release(Index index);
  // Reads the entries in [from, to), up to a total of `bytes_max` but at least one. Returns
  // NotFound if `from` is not in the WAL. The cost is linear in the bytes returned.
  // REQUIRES: the requested entries have been synced.
  StatusOr<std::vector<raft::Entry>> Read(Index from, Index to, size_t bytes_max) const;
  const std::string& dir() const { return dir_; }
  size_t segment_count() const { return segments_.size(); }

 private:
  friend class Recovery;
  Writer(FileSystem& fs, std::string dir, Metadata metadata, LogOptions options);
  void Frame(int64_t type, std::string_view data, bool with_data);
  void FrameHead();
  void FrameState();
  SyncMark Mark() const;
  Status OpenMarks();
  uint64_t SegmentsKept() const;
  Status RemoveOldest(size_t count, uint64_t kept);
  Status Start(uint64_t sequence, Index first);
  Status Cut();
  bool ShouldSwitchToZeroedSegment() const;
  Status CutEarly();
  StatusOr<std::unique_ptr<File>> NextFile(uint64_t sequence);
  Status Fail(Status status);

  FileSystem& fs_;
  const std::string dir_;
  const Metadata metadata_;
  const LogOptions options_;

  std::vector<Segment> segments_;  // Oldest first. New records go to the last segment.
  std::unique_ptr<File> file_;
  std::unique_ptr<File> mark_file_;  // Null if LogOptions::marks_dir is empty.
  bool zeroed_ = false;  // True if PrepareNext() zeroed the current segment.
  uint64_t offset_ = 0;  // End of the data written to the current segment.
  uint64_t synced_to_ = 0;  // End of the durable data in the current segment.
  uint64_t synced_bytes_ = 0;  // Total bytes that this Writer has synced.
  uint64_t sync_bytes_ = 0;  // Moving average of the bytes per sync.
  std::string pending_;  // Encoded frames that are not written yet.
  std::string scratch_;
  std::string cold_segment_;
  uint32_t crc_ = 0;
  Index last_;
  raft::HardState state_;
  Status failed_;
  std::unique_ptr<EntryOffsets> entry_offsets_;

  mutable Mutex mu_;
  // The state of next.tmp, the file that PrepareNext() zeroes. PrepareNext() runs only in state
  // kNone. kBlocked means that the file is being renamed or that preparing it failed, and lasts
  // until the next segment starts.
  enum class Spare : uint8_t { kNone, kPreparing, kReady, kBlocked };
  Spare spare_ ABSL_GUARDED_BY(mu_) = Spare::kNone;
  std::unique_ptr<File> prepared_ ABSL_GUARDED_BY(mu_);
};

// The result of Recover().
struct Recovered : Contents {
  std::unique_ptr<Writer> writer;
};

// The result of Salvage().
struct Salvaged : Contents {
  // Describes the first corruption, with file and offset. Empty if there is none.
  std::string damage;
  std::optional<SyncMark> synced;  // The sync mark, which tells how far the WAL had been synced.
};

// Returns the segments in `dir`, oldest first. Returns an empty list if `dir` does not exist, and
// an error if it cannot be listed.
StatusOr<std::vector<Segment>> ListSegments(FileSystem& fs, const std::string& dir);
// Reads the entries after index `after`, and returns them with a Writer for further appends. If the
// WAL begins later than that, returns all its entries. Segments that end before `after` are not
// read.
StatusOr<Recovered> Recover(FileSystem& fs,
                            const std::string& dir,
                            Index after,
                            LogOptions options);
// Frees disk space without writing any data, so that a member on a full disk can open its store. It
// deletes the segments that Recover() would not read for `after`, unless `segments_kept` is 0, and
// truncates the unused end of the newest segment. It changes nothing if the remaining WAL is
// damaged, ends before `after`, or has no sync marks that prove which member owns it.
// REQUIRES: the store durably holds the entries up to `after`, and no Writer is open.
Status Shrink(FileSystem& fs, const std::string& dir, Index after, LogOptions options);
// Reads as much of a damaged WAL as possible, without changing any file. It returns the same
// entries as Recover(), up to the first corrupt one. Corruption among the entries up to `after` is
// reported but skipped, because the store already has those entries.
StatusOr<Salvaged> Salvage(FileSystem& fs, const std::string& dir, Index after, LogOptions options);

}  // namespace mainstay::wal
