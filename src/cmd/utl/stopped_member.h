// Creates a snapshot file from the data directory of a stopped Mainstay or etcd member.
//
// Role        The member's store may lag behind its WAL, so the WAL is replayed on a temporary copy
//             of the store, and the snapshot is taken from that copy.
// Invariants  I1 No file of the member is written, created or removed, so read access is enough.
//             I2 The whole WAL is replayed, including entries after the stored commit index. Those
//                entries may have been acknowledged, because the commit index is not synced before
//                a write is acknowledged, and a follower learns it even later.
// Threads     The functions block the calling thread. The time grows with the size of the store.
// Limits      The disk must have space for a copy of the store and for the snapshot. The key index
//             and the WAL entries to replay are held in memory.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "member/datadir/request_mark.h"
#include "member/datadir/restore.h"
#include "raft/places.h"
#include "store/membership/cluster.h"

namespace mainstay::cmd {

// The `member` directory inside a data directory.
struct MemberDirectory {
  std::string path;      // Path of the form DATA_DIR/member.
  bool of_etcd = false;  // True if etcd wrote the directory, and false if Mainstay did.
};

// Returns the member directory that `path` refers to. `path` can be DATA_DIR, DATA_DIR/member,
// DATA_DIR/member/snap or DATA_DIR/member/snap/db. Returns nullopt for any other path.
std::optional<MemberDirectory> FindMemberDirectory(const std::string& path);

// Returns true if a server holds the lock on the member's directory.
bool IsRunning(const MemberDirectory& member);

// Writes the member's state to the new snapshot file `output`, including the SHA-256 digest.
// Temporary files are created in the directory of `output`. If `wal_dir` is empty, the WAL is read
// from DATA_DIR/member/wal. Unless `lacks_writes` is null, it receives whether the directory is known
// to have lost entries.
//
// Returns Unavailable if the member is running, FailedPrecondition if its WAL is missing, and
// DataLoss if the store or the WAL is damaged.
Status SnapshotStoppedMember(const MemberDirectory& member,
                             const std::string& wal_dir,
                             const std::string& output,
                             bool* lacks_writes);

// How far a recovery from a lost quorum raises the revision, so that no revision is used twice.
inline constexpr uint64_t kRecoveryRevisionBump = 1'000'000'000;

// Calls member::RestoreMember() on the real disk. If `source` is a data directory, its lineage
// becomes the parent, by which its former peers recognize the restored cluster.
Status RestoreFrom(const std::string& source, member::RestoreOptions options);

// A request in a member's Raft log.
struct LoggedRequest {
  member::RequestMark mark{};
  // Set if the request is not known to be committed. An entry of another term may then replace it.
  std::optional<Term> term{};
};

// Who a stopped member is, and how far its Raft log reaches.
struct StoppedMemberState {
  uint64_t member = 0, cluster = 0;
  uint64_t lineage = 0;  // The lineage ID, or 0 if the directory has none.
  uint64_t commit_index = 0, last_term = 0, last_index = 0;
  int64_t revision = 0;  // The revision after the last entry.
  membership::View members{};
  bool log_incomplete = false;  // True if the member knows that it has lost entries.
  raft::PlaceState places{};
  // The last committed request and the last later one, as far as the WAL has them.
  std::vector<LoggedRequest> last_requests{};
};
// Returns the state of the member. It uses the new directory `work_dir` for temporary files.
// `wal_dir` and the errors are as for SnapshotStoppedMember().
StatusOr<StoppedMemberState> InspectStoppedMember(const MemberDirectory& member,
                                                  const std::string& wal_dir,
                                                  const std::string& work_dir);

}  // namespace mainstay::cmd
