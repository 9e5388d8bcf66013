// What is left of a damaged log, and a new log made of it. Used by `mainstayutl log repair`, and by a
// member of a cluster once it knows that the others have what it lacks.
//
// Invariants  I1 no file is removed: the old segments stay as *.damaged.
//             I2 a member of several is marked as incomplete (data_dir.h) before its log changes.
// Threads     The caller's; reads the log from the store's applied index on.
// Errors      Those of the disk. FailedPrecondition for a foreign log.
#pragma once

#include <memory>
#include <string>

#include "base/common/status.h"
#include "member/datadir/data_dir.h"
#include "store/backend/backend.h"
#include "store/membership/cluster.h"
#include "store/wal/wal.h"

namespace mainstay::server {

struct LogSalvage {
  std::string damage;  // empty: the log is whole and fits the store
  std::string member_dir;
  std::string wal_dir;
  wal::Contents kept;  // begins behind what the store holds
  Index last_kept;
  std::optional<Index> last_synced;                 // nothing if there is no sync mark
  std::shared_ptr<const membership::View> members;  // as last known
  bool has_other_voters = false;
};

// DataLoss unless a log of `entries` behind `before` continues a store that stands at `applied`.
Status CheckLogFitsStore(raft::EntryId before,
                         const std::vector<raft::Entry>& entries,
                         Index commit,
                         raft::EntryId applied);

// Whether a log that does not fit the store is the one that a leader's snapshot was to replace. A log
// that has committed the snapshot's index, or begins behind it, was written later: it is damaged.
bool PredatesInstall(const DataDir& dir, raft::EntryId applied, Index before, Index commit);

// The members by members.copy, else by `store`, which may lag behind the log.
StatusOr<std::shared_ptr<const membership::View>> LastKnownMembers(FileSystem& files,
                                                                   const DataDir& dir,
                                                                   const backend::Backend& store);

// Changes nothing.
StatusOr<LogSalvage> PlanLogSalvage(FileSystem& files,
                                    const DataDir& dir,
                                    const backend::Backend& store);
Status RebuildLog(FileSystem& files, const Options& options, const LogSalvage& plan);

}  // namespace mainstay::server
