// Tunes the memory allocator at run time. Its fixed options are at the end of main.cc.
#pragma once

#include "base/common/status.h"

namespace mainstay::cmd::main {

// Turns off transparent huge pages, and makes jemalloc return freed pages to the kernel sooner.
// Another allocator is left as it is. Call this before the member starts its threads.
Status RetainLittleMemory();

}  // namespace mainstay::cmd::main
