#include "cmd/main/allocator.h"

#include <sys/prctl.h>
#include <sys/types.h>

#include <cerrno>
#include <cstddef>

// This is null in builds without jemalloc.
// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" __attribute__((weak)) int mallctl(const char*, void*, size_t*, void*, size_t);

namespace mainstay::cmd::main {

Status RetainLittleMemory() {
  // Set the default for new arenas, and the arena of the main thread.
  for (const char* name : {"arenas.dirty_decay_ms", "arena.0.dirty_decay_ms"}) {
    ssize_t decay_ms = 100;
    if (const int error =
            mallctl != nullptr ? mallctl(name, nullptr, nullptr, &decay_ms, sizeof decay_ms) : 0) {
      return ErrnoStatus(name, error);
    }
  }
  return ::prctl(PR_SET_THP_DISABLE, 1UL, 0UL, 0UL, 0UL) == 0 ? Status()
                                                              : ErrnoStatus("prctl", errno);
}

}  // namespace mainstay::cmd::main
