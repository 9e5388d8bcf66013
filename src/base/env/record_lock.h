// Looks for record locks (fcntl), which etcd holds on its log and FileSystem::Lock() does not see.
//
// Threads  Any.
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay {

// Whether another process has locked a part of the file. Takes no lock itself.
StatusOr<bool> HasRecordLock(const std::string& path);

}  // namespace mainstay
