// Fill says how full the store is. All sizes are logical bytes (see mvcc::Usage).
#pragma once

#include <cstdint>

#include "member/control/report.h"

namespace mainstay::member {

// Below this share of its limit, a store has no margins and no emergency compactions.
inline constexpr int64_t kAlmostFullPercent = 80;

// Returns `percent` percent of `bytes`, without overflow.
constexpr int64_t PercentOf(int64_t bytes, int64_t percent) {
  return bytes / 100 * percent;
}

struct Fill {
  int64_t bytes = 0;         // The size of all key versions, leases, users and roles.
  int64_t limit = kNoLimit;  // The quota or what the disks can hold, whichever is less.

  int64_t free() const { return limit - bytes; }
  bool full() const { return bytes >= limit; }
  bool almost_full() const { return bytes >= PercentOf(limit, kAlmostFullPercent); }
  // Returns true if compacting all `history_bytes` would make room for ordinary writes, and would
  // free at least 1% of the limit.
  bool HistoryMatters(int64_t history_bytes) const {
    return history_bytes >= PercentOf(limit, 1) && bytes - history_bytes < limit;
  }
};

}  // namespace mainstay::member
