#include "cmd/main/allocator.h"

#include <sys/prctl.h>
#include <sys/types.h>

#include <cerrno>
#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/mutex.h"
#include "base/common/resources.h"

// This is null in builds without jemalloc.
// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" __attribute__((weak)) int mallctl(const char*, void*, size_t*, void*, size_t);

namespace mainstay::cmd::main {
namespace {

// Switches the time for which jemalloc keeps freed pages between its usual value and zero.
class PageRetention {
 public:
  void Suspend() {
    MutexLock lock(mu_);
    unsigned arenas = 0;
    size_t size = sizeof arenas;
    if (!usual_.empty() || mallctl("arenas.narenas", &arenas, &size, nullptr, 0) != 0) {
      return;
    }
    for (unsigned arena = 0; arena < arenas; ++arena) {
      std::string name = fmt::format("arena.{}.dirty_decay_ms", arena);
      ssize_t usual_ms = 0, zero = 0;
      size = sizeof usual_ms;
      // This fails for an arena that no thread has used yet, which holds no pages.
      if (mallctl(name.c_str(), &usual_ms, &size, &zero, sizeof zero) == 0) {
        usual_.emplace_back(std::move(name), usual_ms);
      }
    }
  }
  void Resume() {
    MutexLock lock(mu_);
    for (auto& [name, usual_ms] : std::exchange(usual_, {})) {
      mallctl(name.c_str(), nullptr, nullptr, &usual_ms, sizeof usual_ms);  // It worked before.
    }
  }

 private:
  Mutex mu_;
  // The settings that Suspend() has replaced, by their names in jemalloc.
  std::vector<std::pair<std::string, ssize_t>> usual_ ABSL_GUARDED_BY(mu_);
};

}  // namespace

bool IsMemoryExhausted(const Budgets& budgets) {
  static PageRetention& retention = *new PageRetention;
  if (AnonymousMemoryBytes() <= budgets.shortage_bytes) {
    retention.Resume();
    return false;
  }
  if (mallctl != nullptr) {
    retention.Suspend();
  }
  // Measure again, because pages may just have been returned.
  return AnonymousMemoryBytes() > budgets.exhaustion_bytes;
}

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
