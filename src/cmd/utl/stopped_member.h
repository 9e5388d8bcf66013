// Makes a snapshot of a stopped member of Mainstay or etcd from its data directory.
//
// Role        The store may lag behind the WAL, so the WAL is replayed on a copy of the store.
// Invariants  I1 no file of the member is written, created or removed. Read access is enough.
//             I2 the whole WAL is replayed, also beyond the commit index. That index is not synced
//                before a write is acknowledged, and a follower learns it even later.
// Threads     The caller's. It takes as long as the store is large.
// Limits      Disk: a copy of the store and the snapshot. Memory: the key index, and the entries
//             that the store lacks.
#pragma once

#include <optional>
#include <string>

#include "base/common/status.h"

namespace mainstay::cli {

struct MemberDirectory {
  std::string path;  // DATA_DIR/member
  bool of_etcd = false;
};

// Returns the member directory that `path` names: DATA_DIR, DATA_DIR/member, or member/snap or
// member/snap/db in it. Returns nullopt for any other path.
std::optional<MemberDirectory> FindMemberDirectory(const std::string& path);

// Writes the member's state as the new snapshot file `output`, with its digest. Temporary files go
// beside it. An empty `wal_dir` means the directory "wal" in the member directory.
// Errors: Unavailable if the member runs. FailedPrecondition if its WAL is not there. DataLoss if the store or
// the WAL is damaged.
Status SnapshotStoppedMember(const MemberDirectory& member,
                             const std::string& wal_dir,
                             const std::string& output);

}  // namespace mainstay::cli
