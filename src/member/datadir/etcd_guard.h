// Keeps etcd from starting on a directory of Mainstay, and Mainstay from one that is handed back.
//
// Threads  The caller's; touches the disk.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"

namespace mainstay::server {

// In member/: an export in place that is committed and not finished.
inline constexpr char kExportedDir[] = "/export.ready";

// Puts a file where etcd needs its folder `snap`, unless it is there. A missing database
// does not stop etcd: as long as the log reaches back to index 1, it makes a new one and serves.
Status KeepEtcdOut(FileSystem& files, const std::string& member_dir);

}  // namespace mainstay::server
