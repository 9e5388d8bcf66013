// Tunes the memory allocator at run time. Its fixed options are at the end of main.cc.
#pragma once

#include "base/common/budgets.h"
#include "base/common/status.h"

namespace mainstay::cmd::main {

// Turns off transparent huge pages, and makes jemalloc return freed pages to the kernel sooner.
// Another allocator is left as it is. Call this before the member starts its threads.
Status RetainLittleMemory();

// Returns true if the process needs more than Budgets::exhaustion_bytes. Thread-safe.
//
// jemalloc keeps freed pages for a while, and the kernel counts them. Suppose that many small
// requests are canceled, and large responses take over their budget. The responses do not fit into
// the freed pages, so the budget is held twice. From a call that finds the process above
// Budgets::shortage_bytes until one that finds it below, jemalloc therefore returns freed pages at
// once. That threshold is the lower one, because a burst of responses can come between two calls.
bool IsMemoryExhausted(const Budgets& budgets);

}  // namespace mainstay::cmd::main
