// The data directory: where things lie, whose it is, and whether it may be used.
//
//   <data-dir>/member/          0700
//     wal/                      the log, in etcd's format (or Options::wal_dir)
//     store/                    the state, RocksDB; or, once a leader's snapshot has replaced it:
//     store-<index>-<n>/          the one that store.current names; all others are leftovers
//     store.faulty              names a store that was found faulty: while it is the one in use,
//     the
//                               member needs another one; after that it is kept until the next one
//     members.copy              who the others are, for when the store cannot say so
//     store.lock                held while a process uses the directory
//     spool/                    snapshots on their way, out and in
//
// Errors   FailedPrecondition with a text for the operator: a stock etcd directory, a log without
// its store.
//          Unavailable: another process holds the directory. Internal: not writable.
// Threads  The caller's; touches the disk.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/status.h"
#include "env/file_system.h"
#include "membership/cluster.h"
#include "raft/types.h"
#include "request/options.h"

namespace mainstay::server {

// In the store's own directory: the key index, from an orderly stop to the next start.
inline constexpr char kSavedIndexFile[] = "/key-index";

struct DataDir {
  std::string member;
  std::string wal;
  std::string store;  // the one in use
  std::string spool;
  // Where the store stood when it came as a snapshot; the log may not have been restarted behind
  // it yet.
  std::optional<raft::EntryId> installed;
  std::string fault;  // what was found wrong with it, at an earlier start or while it ran
  std::unique_ptr<FileLock> lock;
  bool has_log =
      false;  // at least one *.wal: the member exists, flags about the initial cluster do not count
  bool has_store = false;
};

// Whether there is a member already. Makes and locks nothing.
bool HasMember(FileSystem& files, const Options& options);

// Makes what is missing (0700), tests that it is writable, takes the lock, looks at what is there,
// removes what was left over: stores that are not in use, and the spool's files.
StatusOr<DataDir> OpenDataDir(FileSystem& files, const Options& options);

// `store_dir` is not to be used any more, but kept; durable when it returns. Another one that was
// kept until now goes.
Status MarkStoreFaulty(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       std::string_view fault);

// The membership beside the store: without it a member whose store is damaged would know nobody to
// ask for another one.
Status WriteMembersCopy(FileSystem& files,
                        const std::string& member_dir,
                        const membership::View& members);
// NotFound if there is none.
Status LoadMembersCopy(FileSystem& files,
                       const std::string& member_dir,
                       membership::Cluster* cluster);

// A name beside the store in use, for one that is made from a snapshot at `index`. Not there yet.
std::string NewStoreDir(FileSystem& files, const std::string& member_dir, Index index);
// From now on `store_dir`, durable and standing at `at`, is the store in use: atomically, and after
// a crash too.
Status SetCurrentStore(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       raft::EntryId at);

}  // namespace mainstay::server
