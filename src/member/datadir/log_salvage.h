// Salvages the readable part of a damaged WAL and builds a new WAL from it. `mainstayutl log
// repair` uses this, and so does a cluster member once it knows that its peers have the entries
// that it lost.
//
// Invariants  I1 No file is deleted. The old segments are kept as *.damaged.
//             I2 If the cluster has other voters, the Raft log is marked as incomplete (data_dir.h)
//                before the WAL changes.
// Threads     The functions run on the caller's thread and read the WAL from the store's applied
//             index onward.
// Errors      Disk errors are passed on. FailedPrecondition means that the WAL belongs to another
//             member.
#pragma once

#include <memory>
#include <string>

#include "base/common/status.h"
#include "member/datadir/data_dir.h"
#include "store/backend/backend.h"
#include "store/membership/cluster.h"
#include "store/wal/wal.h"

namespace mainstay::server {

// A plan for rebuilding a damaged WAL.
struct LogSalvage {
  std::string damage;  // Describes the damage. Empty if the WAL is intact and matches the store.
  std::string member_dir;
  std::string wal_dir;
  wal::Contents kept;  // The contents of the new WAL, which starts after the store's applied index.
  Index last_kept;
  // The last index known to have been synced. Unset if there is no sync mark.
  std::optional<Index> last_synced;
  std::shared_ptr<const membership::View> members;  // The last known membership.
  bool has_other_voters = false;
};

// Returns DataLoss unless the Raft log continues a store whose applied position is `applied`, and
// reaches the index `commit`. The log consists of `entries`, which follow the entry `before`.
Status CheckLogFitsStore(raft::EntryId before,
                         const std::vector<raft::Entry>& entries,
                         Index commit,
                         raft::EntryId applied);

// Returns true if the store was installed from a snapshot and the WAL is the old WAL from before
// that installation. The mismatch between them is then harmless. A WAL that has committed the
// snapshot's index, or starts after it, was written later, so a mismatch means damage.
bool PredatesInstall(const DataDir& dir, raft::EntryId applied, Index before, Index commit);

// Returns the membership from members.copy. Falls back to the membership in `store`, which may lag
// behind the WAL.
StatusOr<std::shared_ptr<const membership::View>> LastKnownMembers(FileSystem& files,
                                                                   const DataDir& dir,
                                                                   const backend::Backend& store);

// Reads the WAL and determines what can be kept. Changes nothing on disk.
StatusOr<LogSalvage> PlanLogSalvage(FileSystem& files,
                                    const DataDir& dir,
                                    const backend::Backend& store);
// Replaces the WAL with the contents in `plan`.
Status RebuildLog(FileSystem& files, const Options& options, const LogSalvage& plan);

}  // namespace mainstay::server
