// WritePace: how many bytes a second the engine may write to its files. Syncs of the log share the
// disk, so the limit should be low. It must stay above the store's write rate, or writes will
// eventually stall on flushes.
//
// Threads  Any: functions of their arguments.
#pragma once

#include <algorithm>
#include <cstdint>

#include "backend/level0_trigger.h"

namespace mainstay::backend {

struct WritePace {
  // Flushes and compactions together.
  static constexpr int64_t kUsual = 96 << 20;
  // The same while the whole store is rewritten and little else is written.
  static constexpr int64_t kRewriting = 40 << 20;
  // A flush writes each byte once, and compactions after it some more times.
  static constexpr int64_t kTimesWritten = 4;

  // For the second after one in which `written_bytes` came.
  static constexpr int64_t After(uint64_t written_bytes, bool rewriting) {
    return rewriting && written_bytes < Level0Trigger::kMuchWritten
               ? kRewriting
               : std::max(kUsual, Needed(written_bytes));
  }
  // For the rest of a second that had `pace`, once `written_bytes` have come in it. Further than
  // needed, so that it is seldom raised.
  static constexpr int64_t Raised(int64_t pace, uint64_t written_bytes) {
    return Needed(written_bytes) <= pace ? pace : 2 * Needed(written_bytes);
  }

 private:
  static constexpr int64_t Needed(uint64_t written_bytes) {
    return kTimesWritten * static_cast<int64_t>(written_bytes);
  }
};

}  // namespace mainstay::backend
