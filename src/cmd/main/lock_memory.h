// Implements --memory-mlock, which keeps the process from being swapped out.
#pragma once

#include "base/common/status.h"

namespace mainstay::cmd::main {

// Locks the process's memory in RAM, so that it is never swapped out. A page is locked only when it
// is first used, so unused stack space takes no RAM. Fails if the process has a limit on locked
// memory (RLIMIT_MEMLOCK) that it is not privileged to exceed.
Status LockMemory();

}  // namespace mainstay::cmd::main
