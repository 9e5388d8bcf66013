// Profiles of the memory in use, from jemalloc's sampler (one sample per 512 KiB allocated).
//
// Threads  Any. HeapProfile() reads the program's files.
// Errors   FailedPrecondition if the allocator is not a jemalloc that started with "prof:true".
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::profile {

// Profiles show only what is allocated after this call.
Status StartHeapSampling();
// Returns the profile in pprof's format.
StatusOr<std::string> HeapProfile();

}  // namespace mainstay::profile
