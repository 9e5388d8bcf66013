// fill.h explains the idea and the terms.
#include "member/control/fill.h"

namespace mainstay::member {
namespace {

// No store is larger, and sums of many such sizes do not overflow.
constexpr double kScaledBytesMax = 1e14;

int64_t Scaled(int64_t bytes, int64_t numerator, int64_t denominator) {
  const double ratio = static_cast<double>(numerator) / static_cast<double>(denominator);
  return static_cast<int64_t>(std::min(static_cast<double>(bytes) * ratio, kScaledBytesMax));
}

// Returns the index budget, stretched so that the memory of the `leftover` does not block the write
// that is needed to free it. That memory is real, so the budget normally grows by at most a
// sixteenth. It grows further only to leave a quarter of it free in a store that was emptied.
int64_t IndexBudgetBeside(int64_t leftover, int64_t budget) {
  return std::max(budget + std::min({leftover, budget / 16, kNoLimit - budget}),
                  leftover + budget / 4);
}

}  // namespace

int64_t Fill::SizeOfMemory(int64_t memory) const {
  return Scaled(std::min(limit, static_cast<int64_t>(kScaledBytesMax)), memory, index_budget);
}

Fill FillOf(int64_t bytes, const StoreSizes& sizes, const SpaceLimits& limits) {
  // The three limits are compared for a size that includes the leftover, so the quota is raised by
  // it for now. The sizes are measured at different moments, hence the cap at `bytes`. The other
  // cap prevents an overflow.
  const int64_t leftover = std::min({sizes.leftover_bytes, bytes, kNoLimit - limits.quota_bytes});
  Fill fill{.bytes = bytes,
            .limit = limits.quota_bytes + leftover,
            .index_budget = IndexBudgetBeside(sizes.leftover_memory, limits.index_budget)};
  if (limits.disk_limit < fill.limit) {
    fill.limit = limits.disk_limit;
    fill.limiter = Limiter::kDisk;
  }
  // The memory limit is the size at which more of the same data would use up the budget. An index
  // below half of its budget says too little about that data, and is in no danger yet.
  if (sizes.memory > fill.index_budget / 2) {
    if (const int64_t limit = Scaled(bytes, fill.index_budget, sizes.memory); limit < fill.limit) {
      fill.limit = limit;
      fill.limiter = Limiter::kMemory;
      // Old versions can have large values but take little memory, so compacting may not help.
      fill.history_bytes_max = fill.SizeOfMemory(sizes.history_memory);
    }
  }
  // If the quota is the limit, the result shows the quota itself and the size without the leftover.
  if (!fill.counts_leftover() && leftover > 0) {
    fill.bytes -= leftover;
    fill.limit -= leftover;
    // The leftover is history too, but freeing it gains nothing if it does not count.
    fill.history_bytes_max = sizes.history_bytes - leftover;
  }
  return fill;
}

}  // namespace mainstay::member
