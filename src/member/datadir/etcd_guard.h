// Marker files that keep etcd from starting on a Mainstay data directory, and keep Mainstay from
// starting on a directory that is being exported to etcd.
//
// Threads     KeepEtcdOut() runs on the caller's thread and does disk I/O.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"

namespace mainstay::member {

// The subdirectory of member/ that holds the output of `mainstayutl export --in-place` until the
// files are moved to their final places. While this directory exists, the export is unfinished and
// Mainstay refuses to start.
inline constexpr char kExportedDir[] = "/export.ready";

// Keeps etcd from starting on this data directory, by creating a regular file named `snap` where
// etcd needs a directory. Does nothing if the file exists. Returns FailedPrecondition if `snap` is
// a directory.
//
// Without this file, an etcd that is started by mistake would find a WAL in its own format, but no
// database. If the WAL begins at index 1, etcd would create an empty database and serve clients
// from it.
Status KeepEtcdOut(FileSystem& files, const std::string& member_dir);

}  // namespace mainstay::member
