// DurableLog is the member's interface to the Raft log on disk. Boot() recovers it and WalTask
// writes to it. The production implementation wraps store/wal.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/common/types.h"
#include "member/datadir/member_id.h"
#include "member/datadir/recent_syncs.h"
#include "member/state/options.h"
#include "raft/types.h"

namespace mainstay::member {

class DurableLog {
 public:
  virtual ~DurableLog() = default;
  // Appends `entries` in order, and `state` if it is set. If a new entry's index is already in the
  // log, the old entries from that index on are replaced. The data is not durable until Sync().
  virtual Status Append(std::span<const raft::Entry> entries,
                        const std::optional<raft::HardState>& state) = 0;
  // Passes all appended data to the operating system. The data then survives a process crash, but
  // not a power failure.
  virtual Status Write() = 0;
  // Makes all appended data durable. A failed sync must not be retried, because the kernel may have
  // dropped the unwritten data and a retry could falsely succeed.
  virtual Status Sync() = 0;
  // Writes a snapshot record, which states that the store durably holds all entries up to
  // `meta.index`. Recovery may then start after that index.
  virtual Status MarkSnapshot(const raft::SnapshotMeta& meta) = 0;
  // Discards all entries and syncs, so that the next entry will have index `meta.index + 1`. It is
  // called when the snapshot `meta` is installed. The store must already hold that snapshot
  // durably.
  virtual Status Restart(const raft::SnapshotMeta& meta, const raft::HardState& state) = 0;
  // Allows the segments that contain only entries below `index` to be deleted.
  virtual Status Release(Index index) = 0;
  // Sets whether the log takes as little disk space as possible. Its segments are then smaller and
  // not preallocated, and Release() keeps none for the sake of --max-wals.
  virtual Status SaveSpace(bool /*saves*/) { return absl::OkStatus(); }
  // Returns entries from the index range [from, to), which must have been synced. The result is
  // limited to `bytes_max` bytes of payload, but always has at least one entry. Unlike the other
  // methods, Read() is thread-safe.
  virtual StatusOr<std::vector<raft::Entry>> Read(Index from, Index to, size_t bytes_max) const = 0;
  // Stops background work and syncs.
  virtual Status Close() = 0;
};

// An open WAL and the Raft state that was recovered from it.
struct RecoveredLog {
  std::unique_ptr<DurableLog> log;
  LogIdentity identity;
  // Index of the newest snapshot record in the WAL. The store was durable up to this index when the
  // record was written.
  Index stored;
  raft::HardState hard_state;
  raft::EntryId compacted;           // The entry just before the first element of `entries`.
  std::vector<raft::Entry> entries;  // The recovered entries, with consecutive indexes.
  // True if the WAL has more segments than --max-wals. Startup then releases the old ones.
  bool has_surplus_segments = false;
  // The `entries` up to this index lack their data, except for configuration changes, because it is
  // too large to hold in memory. They are all committed.
  Index unloaded_to;
};

// A function that opens the WAL in `dir`. If `create` is set, the function creates a new WAL with
// the member and cluster IDs in `create`. The recovered log may omit entries up to `applied`, the
// store's last applied entry. Returns DataLoss if the WAL is damaged or missing.
using LogOpener = std::function<StatusOr<RecoveredLog>(
    const std::string& dir, std::optional<LogIdentity> create, raft::EntryId applied)>;

// Returns the production LogOpener. It borrows the file system and the pool of `env`. Its logs
// record their syncs in `syncs`.
LogOpener WalOpener(const Options& options,
                    const Environment& env,
                    const std::shared_ptr<RecentSyncs>& syncs);

// Frees disk space in the WAL in `dir`, by dropping data that recovery no longer needs. `flushed`
// is the Raft index up to which the store is durable. See wal::Shrink().
Status ShrinkWal(FileSystem& files, const Options& options, const std::string& dir, Index flushed);

// Returns an empty DurableLog that touches no file until the first Append() or Restart(). At that
// point it calls `open` to get the real log, and from then on forwards all calls to the real log.
// Startup uses this to postpone replacing a damaged WAL until a leader can resend the entries.
std::unique_ptr<DurableLog> OpenAtFirstWrite(std::function<StatusOr<RecoveredLog>()> open);

}  // namespace mainstay::member
