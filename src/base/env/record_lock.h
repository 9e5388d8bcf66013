// Detects fcntl() record locks, which a running etcd holds on its WAL files. FileSystem::Lock()
// uses flock() and therefore does not notice them.
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay {

// Returns true if another process holds an fcntl() lock on any part of the file, as a running etcd
// does on its WAL files. Does not lock the file. Thread-safe.
StatusOr<bool> HasRecordLock(const std::string& path);

}  // namespace mainstay
