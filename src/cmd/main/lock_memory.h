// Implements --memory-mlock, which keeps the process from being swapped out.
#pragma once

#include "base/common/status.h"

namespace mainstay::main {

// Locks each page of the process in RAM when it is first used. Address space that is only reserved,
// such as unused stack, takes no RAM. Fails unless the process may lock an unlimited amount.
Status LockMemory();

}  // namespace mainstay::main
