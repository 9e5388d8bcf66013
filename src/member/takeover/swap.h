// The renames that put the new files in place at the end of a takeover (etcd to Mainstay) or an
// in-place export (Mainstay to etcd). They can safely be repeated after a crash.
//
// Threads     All functions run on the caller's thread and do disk I/O.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/wal/sync_mark.h"

namespace mainstay::takeover {

// The subdirectory of the WAL directory in which a conversion between etcd and Mainstay writes the
// new WAL. The new WAL has a single segment, which stays here until SwapLogs() moves it into place.
inline constexpr char kWaitingLogDir[] = "/wal.part";

// Moves `name`, which begins with a slash, from directory `from` to directory `to`, and syncs both
// directories. Returns FailedPrecondition if `to` already holds that name.
Status MoveDurably(FileSystem& files,
                   const std::string& name,
                   const std::string& from,
                   const std::string& to);
// Returns FailedPrecondition unless `snap_dir` holds etcd's database file. Callers check this
// before they delete a `snap` entry, so that a conversion never ends without a database.
Status CheckHasEtcdDatabase(FileSystem& files, const std::string& snap_dir);
// Returns the member and cluster IDs in the new WAL that a conversion between etcd and Mainstay
// wrote. Works both before and after SwapLogs() has moved the new WAL into place.
StatusOr<wal::Metadata> IdentityOfNewLog(FileSystem& files, const std::string& wal_dir);
// Replaces the WAL in `wal_dir` with the new WAL in the subdirectory kWaitingLogDir. The old
// segments are moved to the directory `kept`.
Status SwapLogs(FileSystem& files, const std::string& wal_dir, const std::string& kept);

}  // namespace mainstay::takeover
