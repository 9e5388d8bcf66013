// Detects fcntl() locks on a file. A running etcd holds such locks on its WAL files, so they show
// that etcd is still using a data directory. FileSystem::Lock() cannot detect them, because it uses
// flock().
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay {

// Returns true if another process holds an fcntl() lock on any part of the file, as a running etcd
// does on its WAL files. Does not lock the file. Thread-safe.
StatusOr<bool> HasRecordLock(const std::string& path);

}  // namespace mainstay
