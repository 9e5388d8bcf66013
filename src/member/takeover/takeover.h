// Converts the data directory of a stopped etcd member, in place, into the data directory of the
// same member under Mainstay.
//
// Role        The takeover runs before the member boots. It builds a store and a WAL next to etcd's
//             files, and then renames etcd's snap directory. That rename is the point of no return,
//             and is called "the commit" below. The member then applies the WAL entries that etcd's
//             database did not contain.
// Invariants  I1 etcd's database, snapshots and WAL segments are moved, but never changed or
//                deleted.
//             I2 Nothing takes effect before the commit. A failure removes the new files. After a
//                crash the takeover starts over, because etcd may have run in between.
//             I3 From just before the commit onward, etcd cannot start on the directory.
//             I4 Only renames remain after the commit, and the next startup completes them.
// Threads     It runs on the caller's thread and takes time proportional to the database's size.
// Errors      FailedPrecondition carries a message for the operator. Unavailable means that another
//             Mainstay process is finishing the takeover.
// Limits      It needs the memory listed in etcd_dir.h plus that of a member running on this store.
// Sources     docs/migration/takeover.md, and "Takeover" in docs/internals/on-disk-format.md.
#pragma once

#include <functional>
#include <string>

#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "member/state/options.h"
#include "member/takeover/etcd_dir.h"

namespace mainstay::takeover {

// The subdirectories in which etcd's original files are preserved after the conversion. The first
// is inside member/, and the second is inside the WAL directory.
inline constexpr char kKeptSnapDir[] = "/snap.etcd";
inline constexpr char kKeptLogDir[] = "/wal.etcd";
// The name of an empty directory that is placed among the WAL segments to keep etcd from starting.
// etcd mistakes the directory for its newest segment, fails to read it, and exits.
inline constexpr char kLogFence[] =
    "/ffffffffffffffff-ffffffffffffffff.wal.taken-over-by-mainstay.wal";

// The dependencies of TakeOverEtcdDir().
struct TakeoverTools {
  FileSystem& files;
  const Clock& clock;
  Random& random;
  server::BackendFactory open_backend;
  // Returns true if another process holds an fcntl() lock on the file, as a running etcd does on
  // its WAL segments.
  std::function<StatusOr<bool>(const std::string& path)> has_record_lock;
};

// Converts `options.data_dir` to Mainstay's format if it is an etcd data directory, or completes an
// interrupted conversion. Does nothing if the directory is new or already belongs to Mainstay.
Status TakeOverEtcdDir(const server::Options& options,
                       const TakeoverTools& tools,
                       V2Data v2_data = V2Data::kRefuse);

// Returns the error for an etcd data directory that cannot be converted. The message gives
// `reason`, and tells the operator that the directory is unchanged.
Status RefuseTakeover(const server::Options& options, std::string_view reason);

}  // namespace mainstay::takeover
