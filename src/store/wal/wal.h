// The Raft log on disk, in etcd's framing: segments of checksummed records, read by etcd's own
// tools.
//
// Role        Written by thread "wal" through Writer; read at boot by Recover(), later by
//             Writer::Read() for slow followers and a store that is behind.
// Invariants  I1 what was appended before a Sync() that returned OK is found by Recover() after any
//                crash.
//             I2 indexes inside a log are contiguous; a record whose index is already there
//                replaces it and all later ones. I4 is the exception.
//             I3 the running checksum goes through all segments.
//             I4 a segment named by index S that begins with a snapshot record of S starts the log
//                again after S; so does a snapshot record beyond the log's end.
//             I5 the sync marks (sync_mark.h) never name a place beyond what is durable.
//             I6 segment numbers ascend, and a segment is fully synced before the next one begins.
// Threads     Writer: one, except for PrepareNext() and Read(), which may run elsewhere at the same
//             time.
// Errors      A failed write or sync poisons the Writer: each later call returns that error,
//             nothing is retried. Recover() cuts off a torn tail after the sync marks. Any other
//             flaw is DataLoss naming file and offset, and a log that the marks were not written
//             for is FailedPrecondition; in both cases no file is changed.
// Limits      A record holds at most kRecordBytesMax.
// Sources     docs/on-disk-format.md, "Log".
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
  uint64_t segment_bytes = 64'000'000;
  bool unsafe_no_fsync = false;
  // The newest so many segments stay although they are released, unless the disk is nearly full.
  // 0: all stay in any case.
  uint64_t segments_kept = 1;
  // Where the sync marks lie; empty for a log without them, such as one of etcd.
  std::string marks_dir{};
  Histogram* sync_seconds = nullptr;
  Histogram* write_seconds = nullptr;
  Gauge* bytes_written = nullptr;
};

struct Segment {
  uint64_t sequence;
  Index first;
  std::string name;
};

// What a log holds.
struct Contents {
  Metadata metadata;
  raft::HardState hard_state;
  raft::SnapshotMeta snapshot;  // newest snapshot record that the commit index covers; zero if none
  raft::EntryId before;         // the entry before the first of `entries`; its term is 0 if unknown
  std::vector<raft::Entry> entries;  // contiguous
};

class Writer {
 public:
  // A new log in `dir`, which exists and holds none.
  static StatusOr<std::unique_ptr<Writer>> Create(FileSystem& fs,
                                                  std::string dir,
                                                  Metadata metadata,
                                                  LogOptions options);
  // Replaces whatever `dir` holds by a log of `contents`, whose entries follow its snapshot. The
  // old segments are kept as *.damaged. A crash leaves the old log or the new one.
  static Status Rebuild(FileSystem& fs,
                        std::string dir,
                        const Contents& contents,
                        LogOptions options);
  ~Writer();

  // May write a part of them already, and sync that part if the segment is full.
  Status Append(std::span<const raft::Entry> entries, const std::optional<raft::HardState>& state);
  // Says that the store holds everything up to `meta`.
  Status SaveSnapshot(const raft::SnapshotMeta& meta);
  // Restarts the log behind `meta`: recovery finds no older entry, whatever its index. The store
  // must hold everything up to `meta` durably. Syncs; a crash leaves the old log or the new.
  Status Restart(const raft::SnapshotMeta& meta, const raft::HardState& state);
  // Writes what was appended without a sync: it then survives the process, but not a power cut.
  Status Write();
  // Writes and syncs everything since the last call; starts a new segment when this one is full, or
  // when it was not zeroed and the next one is.
  Status Sync();
  // True if the segment after this one is to be prepared: run PrepareNext() somewhere. Not for the
  // first writes of a member that starts: its clients wait for them, and they for the disk. Not
  // either while there is much room in a segment that was itself prepared, or where syncs are so
  // large that zeroing costs more than it saves.
  bool wants_next() const;
  // Makes the next segment, zeroed to size, so that later syncs change no metadata. Failing is
  // harmless: the next cut makes the file itself and says why if it cannot.
  void PrepareNext();
  // The path of a segment that will hardly be read again, once; else empty. Its place in the page
  // cache is better given to the store.
  std::string TakeColdSegment() { return std::exchange(cold_segment_, {}); }
  // Removes segments that hold only entries below `index`, but for LogOptions::segments_kept.
  Status Release(Index index);
  // Entries of [from, to), at most `bytes_max` of them but at least one. NotFound if `from` is not
  // in the log (any more). The cost is linear in the bytes returned. REQUIRES: they were synced.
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

  std::vector<Segment> segments_;  // oldest first; the last one is written
  std::unique_ptr<File> file_;
  std::unique_ptr<File> mark_file_;  // null without LogOptions::marks_dir
  bool zeroed_ = false;              // the segment that is written came from PrepareNext()
  uint64_t offset_ = 0;              // end of what is in the file
  uint64_t synced_to_ = 0;           // end of what is durable in it
  uint64_t synced_bytes_ = 0;        // since this writer was made
  uint64_t sync_bytes_ = 0;          // by one sync, on average of the last hundred or so
  std::string pending_;              // framed, not written yet
  std::string scratch_;
  std::string cold_segment_;
  uint32_t crc_ = 0;
  Index last_;
  raft::HardState state_;
  Status failed_;
  std::unique_ptr<EntryOffsets> entry_offsets_;

  mutable Mutex mu_;
  // The spare file, next.tmp. Only kNone lets PrepareNext() touch it; a new segment ends kBlocked.
  enum class Spare : uint8_t { kNone, kPreparing, kReady, kBlocked };
  Spare spare_ ABSL_GUARDED_BY(mu_) = Spare::kNone;
  std::unique_ptr<File> prepared_ ABSL_GUARDED_BY(mu_);
};

struct Recovered : Contents {
  std::unique_ptr<Writer> writer;
};

struct Salvaged : Contents {
  std::string damage;              // the first flaw, with file and offset; empty if there is none
  std::optional<SyncMark> synced;  // how far the log is known to have gone
};

// The segments in `dir`, oldest first. A folder that does not exist has none; one that cannot be
// listed is an error.
StatusOr<std::vector<Segment>> ListSegments(FileSystem& fs, const std::string& dir);
// Reads the entries behind `after` (all of them if the log begins later) and leaves the log ready
// to be written on. Segments that end before `after` are not read.
StatusOr<Recovered> Recover(FileSystem& fs,
                            const std::string& dir,
                            Index after,
                            LogOptions options);
// Frees disk space without writing anything, so that a member on a full disk can open its store.
// Removes the segments that Recover() does not read for `after`, unless `segments_kept` is 0, and
// the unused end of the newest segment. Changes nothing if the rest of the WAL is damaged, does not
// reach `after`, or has no sync marks to prove whose it is. Returns the errors of the file system.
// REQUIRES: the store durably holds the entries up to `after`, and no Writer is open.
Status Shrink(FileSystem& fs, const std::string& dir, Index after, LogOptions options);
// Reads the same entries as Recover(), as far as they are intact, and changes nothing. Damage among
// the entries up to `after` is reported and skipped.
StatusOr<Salvaged> Salvage(FileSystem& fs, const std::string& dir, Index after, LogOptions options);

}  // namespace mainstay::wal
