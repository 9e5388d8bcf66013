// Detects fcntl() record locks, which a running etcd holds on its WAL files. FileSystem::Lock()
// uses flock() and therefore does not notice them.
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay {

// Returns true if another process holds a record lock on any part of the file. Does not lock the
// file. Thread-safe.
StatusOr<bool> HasRecordLock(const std::string& path);

}  // namespace mainstay
