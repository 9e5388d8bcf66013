// Marker files that keep etcd from starting on a Mainstay data directory, and keep Mainstay from
// starting on a directory that is being exported to etcd.
//
// Threads     KeepEtcdOut() runs on the caller's thread and does disk I/O.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"

namespace mainstay::server {

// This directory exists in member/ while an in-place export is committed but not finished.
inline constexpr char kExportedDir[] = "/export.ready";

// Creates a regular file where etcd needs its directory `snap`, unless the file exists. A missing
// database alone would not stop etcd: if the WAL reaches back to index 1, etcd creates a new
// database and serves clients. Returns FailedPrecondition if `snap` is a directory.
Status KeepEtcdOut(FileSystem& files, const std::string& member_dir);

}  // namespace mainstay::server
