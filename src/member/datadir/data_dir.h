// The layout of a member's data directory, and the functions that inspect, lock and mark it.
// docs/internals/on-disk-format.md describes each file.
//
//   <data-dir>/member.part/   an unfinished snapshot restore
//   <data-dir>/member/        mode 0700
//     member.id               the format number and the member's identity (member_id.h)
//     history                 the history ID (history_file.h)
//     wal/                    the WAL, in etcd's format, unless --wal-dir is set
//     log.newest, log.synced  record how far the WAL was written (store/wal/sync_mark.h)
//     log.incomplete          exists if the WAL lacks acknowledged entries; forbids voting
//     store/                  the original store
//     store-<index>-<n>/      a store built from a received snapshot
//     store.current           names the store in use, once a snapshot has replaced store/
//     store.faulty            names the last store found faulty, which is kept for analysis
//     members.copy            a copy of the membership, used if the store is unreadable
//     store.lock              locked while a process uses the directory
//     spool/                  holds a snapshot from an etcd member while it is received
//     snap                    a file in place of etcd's directory, so that etcd cannot start
//     takeover.part/          an unfinished takeover of etcd's data
//
// Invariants  I1 A data directory counts as new only if its directories could be listed and contain
//                none of a member's files. The first startup creates the WAL before any other such
//                file.
// Errors      FailedPrecondition carries a message for the operator. It is returned for an etcd
//             directory, an unfinished restore, a WAL without its data directory, another member's
//             store, or a newer format. Unavailable means that another process has locked the
//             directory. Internal means that the directory cannot be accessed.
// Threads     All functions run on the caller's thread and do disk I/O.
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

// The checkpoint of the key index, inside a store's directory.
inline constexpr char kIndexCheckpointFile[] = "/key-index";
inline constexpr char kLockFile[] = "/store.lock";
// The name that member/ has while a restore is building it.
inline constexpr char kRestoringDir[] = "/member.part";
// These two are inside member/.
inline constexpr char kSnapDir[] = "/snap";
inline constexpr char kTakeoverDir[] = "/takeover.part";

// The paths of a data directory, what was found in it, and the locks on it.
struct DataDir {
  std::string member;
  std::string wal;
  std::string store;  // The directory of the current store.
  std::string spool;
  // Set if the store was built from a snapshot: that snapshot's index and term. After a crash, the
  // WAL may not have been restarted after this position yet.
  std::optional<raft::EntryId> installed;
  std::string fault;  // Why the store must not be opened. Empty if it may be opened.
  // True if `fault` comes from store.faulty and reports damaged or unreadable files. A full
  // verification of the files can then clear the fault. False for a store that has diverged.
  bool fault_may_have_passed = false;
  std::unique_ptr<FileLock> lock;
  // Locks the WAL directory, in case two members are given the same --wal-dir.
  std::unique_ptr<FileLock> log_lock;
  std::optional<LogIdentity> identity;  // Absent if no copy of member.id is readable.
  bool is_new = false;  // The --initial-cluster flags apply only if this is true.
  bool has_log = false;  // True if the WAL directory contains a *.wal file.
  bool has_store = false;
  bool log_incomplete = false;
  bool made_by_etcd = false;  // True if etcd created the directory and it has not been taken over.
  bool in_takeover = false;
};

// Determines the paths and the kind of the data directory. Creates and locks nothing.
StatusOr<DataDir> SurveyDataDir(FileSystem& files, const Options& options);
// Returns false only if the data directory is new (invariant I1). Creates and locks nothing.
bool HasMember(FileSystem& files, const Options& options);

// Locks and inspects the data directory, removes temporary files and unfinished stores, and checks
// that the directory is writable. Creates the subdirectories of a new data directory with mode
// 0700.
StatusOr<DataDir> OpenDataDir(FileSystem& files, const Options& options);
// Writes any missing copies of member.id and removes the stores that were replaced. Call it once
// the store and the WAL are known to match.
Status ConfirmDataDir(FileSystem& files, const DataDir& dir, const LogIdentity& identity);
// Returns FailedPrecondition if `found`, the identity of the WAL or store at `path`, differs from
// the identity of the data directory.
Status CheckIdentity(const DataDir& dir, const std::string& path, const LogIdentity& found);

// These create and remove the marker file log.incomplete (see DataDir::log_incomplete). The change
// is durable when they return.
Status MarkLogIncomplete(FileSystem& files, const std::string& member_dir, std::string_view reason);
Status MarkLogComplete(FileSystem& files, const std::string& member_dir);

// Durably records in store.faulty that `store_dir` must not be used but must be kept. Deletes the
// store that was previously marked as faulty, if it is a different store.
Status MarkStoreFaulty(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       std::string_view fault);

// Durably removes the marker that MarkStoreFaulty() wrote.
Status UnmarkStoreFaulty(FileSystem& files, const std::string& member_dir);
// The `fault` text of a store that has diverged from the majority begins with this prefix. The text
// is stored in store.faulty, so the prefix must never change.
inline constexpr char kDivergedFaultPrefix[] = "another ";

// The conditions that ShrinkFaultyStore() tries to meet.
struct ShrinkGoal {
  uint64_t free_bytes = 0;  // Free disk space to reach, as passed to the free-space check.
  uint64_t kept_bytes_max = UINT64_MAX;  // Maximum size of the faulty store's value log.
};
// Truncates the value log segments of the store that is marked as faulty, oldest first, until
// `goal` is met or all are empty. Returns the remaining size of those segments in bytes. Does
// nothing and returns 0 if no store is marked or the marked store is `spared_dir`.
StatusOr<uint64_t> ShrinkFaultyStore(FileSystem& files,
                                     const std::string& member_dir,
                                     const std::string& spared_dir,
                                     ShrinkGoal goal);

// Deletes a store while the member is running. The space is freed gradually, so that no WAL sync
// has to wait for the file system to free gigabytes.
Status RemoveStore(FileSystem& files, const std::string& store_dir);

// Returns repair advice for the operator of a member that cannot use its store and has no peer to
// copy a store from.
std::string StoreRepairAdvice(FileSystem& files, const DataDir& dir);

// Writes the membership to members.copy, so that a member with a damaged store can still find its
// peers.
Status WriteMembersCopy(FileSystem& files,
                        const std::string& member_dir,
                        const membership::View& members);
// Loads members.copy into `cluster`. Returns NotFound if the file does not exist.
Status LoadMembersCopy(FileSystem& files,
                       const std::string& member_dir,
                       membership::Cluster* cluster);

// Returns an unused directory path for a store that will be built from a snapshot at `index`. Does
// not create the directory.
StatusOr<std::string> NewStoreDir(FileSystem& files, const std::string& member_dir, Index index);
// Atomically and durably makes `store_dir` the current store. That store must already be durable,
// and `at` is its applied position.
Status SetCurrentStore(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       raft::EntryId at);

}  // namespace mainstay::server
