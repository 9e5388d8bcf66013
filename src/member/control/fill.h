// Fill says how full the store is. The quota, the disks and the memory each limit the store, and
// FillOf() turns them into one limit. Sizes are logical bytes (see mvcc::Usage) unless they name memory.
#pragma once

#include <algorithm>
#include <cstdint>

#include "member/control/report.h"

namespace mainstay::member {

// Below this share of its limit, a store has no margins and no emergency compactions.
inline constexpr int64_t kAlmostFullPercent = 80;

// Returns `percent` percent of `bytes`, without overflow.
constexpr int64_t PercentOf(int64_t bytes, int64_t percent) {
  return bytes / 100 * percent;
}

enum class Limiter : uint8_t { kQuota, kDisk, kMemory };

struct Fill {
  // The size of all key versions, leases, users and roles. It omits the leftover unless counts_leftover().
  int64_t bytes = 0;
  int64_t limit = kNoLimit;
  Limiter limiter = Limiter::kQuota;     // What sets `limit`.
  int64_t index_budget = kNoLimit;       // The memory that the key index and the leases may use.
  int64_t history_bytes_max = kNoLimit;  // The most of the limit that a compaction can free.

  // Returns true if the leftover of the last compaction (see mvcc::Leftover) counts. It does take disk space
  // and memory. The quota ignores it, because no request can free it until another write has succeeded.
  bool counts_leftover() const { return limiter != Limiter::kQuota; }
  int64_t free() const { return limit - bytes; }
  bool full() const { return bytes >= limit; }
  bool almost_full() const { return bytes >= PercentOf(limit, kAlmostFullPercent); }
  // Returns true if compacting all `history_bytes` would make room for ordinary writes, and would
  // free at least 1% of the limit.
  bool HistoryMatters(int64_t history_bytes) const {
    history_bytes = std::min(history_bytes, history_bytes_max);
    return history_bytes >= PercentOf(limit, 1) && bytes - history_bytes < limit;
  }
  // Returns the size that is the same share of the limit as `memory` is of the index budget.
  int64_t SizeOfMemory(int64_t memory) const;
};

// The sizes that the applier measures after each batch.
struct StoreSizes {
  int64_t leases = 0, auth_bytes = 0;
  int64_t memory = 0;                               // The memory of the key index and the leases.
  int64_t history_memory = 0;                       // The part of it that a compaction can free.
  int64_t history_bytes = 0;                        // See mvcc::Usage.
  int64_t leftover_bytes = 0, leftover_memory = 0;  // See mvcc::Leftover.
};

// Returns how full a store of `bytes` is, including its leftover. `limits` gives the quota, the disk limit and the index budget.
Fill FillOf(int64_t bytes, const StoreSizes& sizes, const SpaceLimits& limits);

}  // namespace mainstay::member
