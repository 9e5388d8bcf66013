// Creates heap profiles, which show the memory in use. The data comes from jemalloc, which on
// average records one sample for every 512 KiB allocated.
//
// Threads     All functions are thread-safe. HeapProfile() reads the binary and its shared
//             libraries from disk to find function names.
// Errors      All functions return FailedPrecondition unless the allocator is jemalloc with the
//             option "prof:true".
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::profile {

// Starts sampling allocations. Profiles only include memory that is allocated after this call.
Status StartHeapSampling();
// Returns a profile of the sampled allocations that have not been freed, in pprof format.
StatusOr<std::string> HeapProfile();

}  // namespace mainstay::profile
