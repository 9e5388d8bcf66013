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

// A subdirectory of the WAL directory. It holds the single segment of the new WAL until SwapLogs()
// moves it.
inline constexpr char kWaitingLogDir[] = "/wal.part";

// Moves `name`, which begins with a slash, from directory `from` to directory `to`, and syncs both
// directories.
Status MoveDurably(FileSystem& files,
                   const std::string& name,
                   const std::string& from,
                   const std::string& to);
// Returns the member and cluster IDs in the new WAL. Works both before and after SwapLogs().
StatusOr<wal::Metadata> IdentityOfNewLog(FileSystem& files, const std::string& wal_dir);
// Moves the old WAL segments into the directory `kept`, and then moves the new segment into their
// place.
Status SwapLogs(FileSystem& files, const std::string& wal_dir, const std::string& kept);

}  // namespace mainstay::takeover
