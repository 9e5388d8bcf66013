// Heap profiles of the memory in use. They come from jemalloc, which samples one allocation per 512
// KiB allocated on average.
//
// Threads     Both functions are thread-safe. HeapProfile() reads the binary and its shared
//             libraries from disk to find function names.
// Errors      Both return FailedPrecondition unless the allocator is jemalloc with the option
//             "prof:true".
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::profile {

// Starts sampling allocations. Profiles only include memory that is allocated after this call.
Status StartHeapSampling();
// Returns a profile of the sampled allocations that have not been freed, in pprof format.
StatusOr<std::string> HeapProfile();

}  // namespace mainstay::profile
