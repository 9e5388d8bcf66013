#include "member/control/fill.h"

namespace mainstay::member {
namespace {

// No store is larger, and sums of many such sizes do not overflow.
constexpr double kScaledBytesMax = 1e14;

int64_t Scaled(int64_t bytes, int64_t numerator, int64_t denominator) {
  const double ratio = static_cast<double>(numerator) / static_cast<double>(denominator);
  return static_cast<int64_t>(std::min(static_cast<double>(bytes) * ratio, kScaledBytesMax));
}

// Only a compaction at a later revision frees leftover tombstones, and only a write creates that
// revision. So there is always some space beside them, and a quarter of the limit if nothing else is left.
int64_t BesideLeftover(int64_t limit, int64_t leftover) {
  return std::max(limit + std::min({leftover, limit / 16, kNoLimit - limit}), leftover + limit / 4);
}

}  // namespace

int64_t Fill::SizeOfMemory(int64_t memory) const {
  return Scaled(std::min(limit, static_cast<int64_t>(kScaledBytesMax)), memory, index_budget);
}

Fill FillOf(int64_t bytes, const StoreSizes& sizes, const SpaceLimits& limits) {
  Fill fill{.bytes = bytes,
            .limit = BesideLeftover(limits.quota_bytes, sizes.leftover_bytes),
            .index_budget = BesideLeftover(limits.index_budget, sizes.leftover_memory)};
  if (limits.disk_limit < fill.limit) {
    fill.limit = limits.disk_limit;
    fill.limiter = Limiter::kDisk;
  }
  // The memory limit is the size at which more of the same data would use up the budget. A small index
  // says too little about that data.
  if (sizes.memory > fill.index_budget / 2) {
    if (const int64_t limit = Scaled(bytes, fill.index_budget, sizes.memory); limit < fill.limit) {
      fill.limit = limit;
      fill.limiter = Limiter::kMemory;
      fill.history_bytes_max = fill.SizeOfMemory(sizes.history_memory);
    }
  }
  return fill;
}

}  // namespace mainstay::member
