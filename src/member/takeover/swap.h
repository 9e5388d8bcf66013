// The renames that finish a takeover or an export in place. They may be repeated after a crash.
//
// Threads  The caller's; touches the disk.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/wal/sync_mark.h"

namespace mainstay::takeover {

// In the log's folder: holds the one segment of the new log until SwapLogs().
inline constexpr char kWaitingLogDir[] = "/wal.part";

// Moves `name`, which begins with a slash, between two folders and syncs both.
Status MoveDurably(FileSystem& files,
                   const std::string& name,
                   const std::string& from,
                   const std::string& to);
// Whose the new log is, before or after SwapLogs().
StatusOr<wal::Metadata> IdentityOfNewLog(FileSystem& files, const std::string& wal_dir);
// Moves the old segments into the folder `kept`, and then the waiting one into their place.
Status SwapLogs(FileSystem& files, const std::string& wal_dir, const std::string& kept);

}  // namespace mainstay::takeover
