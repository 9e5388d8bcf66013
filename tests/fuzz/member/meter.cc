#include "tests/fuzz/member/meter.h"

#include <sanitizer/allocator_interface.h>

#include <atomic>
#include <utility>

#include "base/common/check.h"

#define MS_HOOK __attribute__((no_sanitize("address", "undefined", "coverage")))

namespace mainstay::fuzzing {
namespace {

constexpr int64_t kWorkPerAllocation = 8, kAllocatedBytesPerWork = 256;

thread_local int64_t t_work = 0;
std::atomic<int64_t> g_growth{0}, g_peak{0};

MS_HOOK void OnAllocate(const volatile void*, size_t size) {
  const auto bytes = static_cast<int64_t>(size);
  t_work += kWorkPerAllocation + bytes / kAllocatedBytesPerWork;
  if (const int64_t growth = g_growth += bytes; growth > g_peak) {
    g_peak = growth;
  }
}

MS_HOOK void OnFree(const volatile void* block) {
  g_growth -= static_cast<int64_t>(__sanitizer_get_allocated_size(block));
}

}  // namespace

void StartMeter() {
  MS_CHECK(__sanitizer_install_malloc_and_free_hooks(OnAllocate, OnFree) != 0);
}

int64_t TakeWork() {
  return std::exchange(t_work, 0);
}

void NotePayment(size_t bytes) {
  g_growth -= static_cast<int64_t>(bytes);
}

int64_t TakePeakGrowth() {
  g_growth = 0;
  return g_peak.exchange(0);
}

#define MS_COUNT(comparison, Integer)                                            \
  extern "C" MS_HOOK void __sanitizer_cov_trace_##comparison(Integer, Integer) { \
    ++t_work;                                                                    \
  }
MS_COUNT(cmp4, uint32_t)
MS_COUNT(cmp8, uint64_t)
MS_COUNT(const_cmp4, uint32_t)
MS_COUNT(const_cmp8, uint64_t)

}  // namespace mainstay::fuzzing
