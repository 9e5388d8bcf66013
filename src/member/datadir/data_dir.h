// The data directory: where things lie, whose it is, and whether it may be used.
//
//   <data-dir>/member.part/     a restore that is not finished
//   <data-dir>/member/          0700
//     member.id                 format and identity (member_id.h)
//     history                   the history ID (history_file.h)
//     wal/                      the log, in etcd's format (or Options::wal_dir)
//     log.newest, log.synced    how far the log went (store/wal/sync_mark.h)
//     log.incomplete            the log lacks entries that were acknowledged: do not vote
//     store/                    the state, RocksDB; or, once a leader's snapshot has replaced it:
//     store-<index>-<n>/          the one that store.current names; all others are leftovers
//     store.faulty              names the last store that was found faulty, which is kept, or a part of it
//     members.copy              who the others are, for when the store cannot say so
//     store.lock                held while a process uses the directory
//     spool/                    an etcd's snapshot while it arrives
//     snap                      a file in the place of etcd's folder, so that etcd does not start
//     takeover.part/            a takeover of etcd's data that is not finished
//
// Invariants  I1 a directory is new only if its folders could be listed and show no trace of a
//                member. A first start makes the log before any such trace.
// Errors      FailedPrecondition with a text for the operator: a directory of etcd, an unfinished
//             restore, a log without its directory, another member's store, a newer format.
//             Unavailable: another process holds the directory. Internal: no access.
// Threads     The caller's; touches the disk.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "member/datadir/member_id.h"
#include "member/state/options.h"
#include "raft/types.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

// In the store's own directory: the key index as it was last saved.
inline constexpr char kIndexCheckpointFile[] = "/key-index";
inline constexpr char kLockFile[] = "/store.lock";
// In the data directory: member/ while a restore makes it.
inline constexpr char kRestoringDir[] = "/member.part";
// In member/.
inline constexpr char kSnapDir[] = "/snap";
inline constexpr char kTakeoverDir[] = "/takeover.part";

struct DataDir {
  std::string member;
  std::string wal;
  std::string store;  // the one in use
  std::string spool;
  // Where the store stood when it came as a snapshot; the log may not have been restarted behind
  // it yet.
  std::optional<raft::EntryId> installed;
  std::string fault;  // why the store must not be opened; empty if it may
  // True if `fault` only repeats what store.faulty says about damaged or unreadable files. A complete
  // check of the files can prove that wrong. It cannot clear a store that has diverged.
  bool fault_may_have_passed = false;
  std::unique_ptr<FileLock> lock;
  std::unique_ptr<FileLock> log_lock;   // on the log's folder, which another directory may name too
  std::optional<LogIdentity> identity;  // nothing in format 1, or before the first start is through
  bool is_new = false;                  // only then do the flags about the initial cluster count
  bool has_log = false;                 // at least one *.wal
  bool has_store = false;
  bool log_incomplete = false;
  bool made_by_etcd = false;  // and not taken over yet
  bool in_takeover = false;
};

// Where things lie, and what kind of directory it is. Makes and locks nothing.
StatusOr<DataDir> SurveyDataDir(FileSystem& files, const Options& options);
// False only for a directory that is new (I1). Makes and locks nothing.
bool HasMember(FileSystem& files, const Options& options);

// Takes the lock, looks at what is there, removes temporary files and half-made stores, and tests
// that the directory is writable. A new one gets its folders (0700).
StatusOr<DataDir> OpenDataDir(FileSystem& files, const Options& options);
// Store and log were found to fit: writes the copies of member.id that are missing, and removes
// stores that were replaced.
Status ConfirmDataDir(FileSystem& files, const DataDir& dir, const LogIdentity& identity);
// FailedPrecondition if `found`, the identity of what lies at `path`, is not the directory's.
Status CheckIdentity(const DataDir& dir, const std::string& path, const LogIdentity& found);

// Sets and clears DataDir::log_incomplete; durable when they return.
Status MarkLogIncomplete(FileSystem& files, const std::string& member_dir, std::string_view reason);
Status MarkLogComplete(FileSystem& files, const std::string& member_dir);

// `store_dir` is not to be used any more, but kept; durable when it returns. Another one that was
// kept until now goes.
Status MarkStoreFaulty(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       std::string_view fault);

// Removes the mark of MarkStoreFaulty(); durable when it returns.
Status UnmarkStoreFaulty(FileSystem& files, const std::string& member_dir);
// The `fault` of a store that differs from the majority begins with this, in all versions.
inline constexpr char kDivergedFaultPrefix[] = "another ";

struct ShrinkGoal {
  uint64_t room_bytes = 0;               // on the disk, as for CheckRoom()
  uint64_t kept_bytes_max = UINT64_MAX;  // of the store's records
};
// Empties record files of the store that is marked faulty, oldest first, until the goal is met or
// none is left. Returns the size of the rest. A store that is `spared_dir` counts as none.
StatusOr<uint64_t> ShrinkFaultyStore(FileSystem& files,
                                     const std::string& member_dir,
                                     const std::string& spared_dir,
                                     ShrinkGoal goal);

// Removes a store of a member that runs. The space comes back gradually, so that no sync of the log
// waits for gigabytes to be freed.
Status RemoveStore(FileSystem& files, const std::string& store_dir);

// For the operator of a member that cannot use its store and has no other member to ask.
std::string HowToMendStore(FileSystem& files, const DataDir& dir);

// Keeps the membership beside the store, so that a member with a damaged store can ask its peers.
Status WriteMembersCopy(FileSystem& files,
                        const std::string& member_dir,
                        const membership::View& members);
// NotFound if there is none.
Status LoadMembersCopy(FileSystem& files,
                       const std::string& member_dir,
                       membership::Cluster* cluster);

// A name beside the store in use, for one that is made from a snapshot at `index`. Not there yet.
StatusOr<std::string> NewStoreDir(FileSystem& files, const std::string& member_dir, Index index);
// From now on `store_dir`, durable and standing at `at`, is the store in use: atomically, and after
// a crash too.
Status SetCurrentStore(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       raft::EntryId at);

}  // namespace mainstay::server
