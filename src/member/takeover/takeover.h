// Turns the data directory of a stopped etcd into that of the same member of Mainstay, in place.
//
// Role        Runs before the member boots. It makes a store and a log beside etcd's, and commits
//             by one rename. The boot then applies what the log holds beyond the database.
// Invariants  I1 etcd's database, snapshots and log segments are moved, never changed or removed.
//             I2 before the commit nothing counts: a failure removes what was made, and after a
//                crash the takeover begins again, since etcd may have run in between.
//             I3 from before the commit on, a stock etcd cannot start on the directory.
//             I4 after the commit only renames are left, and each start goes on with them.
// Threads     The caller's; takes as long as the database is large.
// Errors      FailedPrecondition with a text for the operator. Unavailable: another Mainstay is
//             finishing the takeover.
// Limits      Memory: that of etcd_dir.h, and of a member with this store.
// Sources     docs/migration.md; docs/on-disk-format.md, "Takeover".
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

// etcd's files after the takeover: in member/, and in the folder of the log.
inline constexpr char kKeptSnapDir[] = "/snap.etcd";
inline constexpr char kKeptLogDir[] = "/wal.etcd";
// A folder beside the segments. etcd takes it for the newest segment and fails to read it.
inline constexpr char kLogFence[] =
    "/ffffffffffffffff-ffffffffffffffff.wal.taken-over-by-mainstay.wal";

struct TakeoverTools {
  FileSystem& files;
  const Clock& clock;
  Random& random;
  server::BackendFactory open_backend;
  std::function<StatusOr<bool>(const std::string& path)> has_record_lock;  // base/env/record_lock.h
};

// Does nothing to a directory that is new or Mainstay's.
Status TakeOverEtcdDir(const server::Options& options,
                       const TakeoverTools& tools,
                       V2Data v2_data = V2Data::kRefuse);

// Returns the error for a takeover that is refused for `reason` and has changed nothing.
Status RefuseTakeover(const server::Options& options, std::string_view reason);

}  // namespace mainstay::takeover
