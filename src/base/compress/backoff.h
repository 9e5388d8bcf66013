// compress::Backoff makes a run of incompressible inputs, such as encrypted values, cost almost
// nothing. It depends only on the sequence of calls, so the simulator can replay it.
//
//   if (backoff.ShouldTry() && backoff.Record(compressor.Compress(plain, out))) { ... }
//
// Threads     Not thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>

namespace mainstay::compress {

class Backoff {
 public:
  // Skipping starts with this many failures in a row, so that a few encrypted values among
  // compressible ones do not cause it.
  static constexpr uint32_t kFailuresBeforeSkipping = 4;
  // Each further failure doubles the number of skipped inputs, up to this limit.
  static constexpr uint32_t kSkipsMax = 64;

  // Returns whether to try to compress the next input. Call it once for each input.
  bool ShouldTry() {
    if (skips_left_ == 0) {
      return true;
    }
    --skips_left_;
    return false;
  }

  // Records whether an attempt succeeded, and returns `compressed`. One success ends the back-off.
  bool Record(bool compressed) {
    failures_ = compressed ? 0 : std::min(failures_ + 1, kFailuresBeforeSkipping);
    skips_ = failures_ < kFailuresBeforeSkipping ? 0 : std::clamp(skips_ * 2, 1U, kSkipsMax);
    skips_left_ = skips_;
    return compressed;
  }

 private:
  uint32_t failures_ = 0;
  uint32_t skips_ = 0;
  uint32_t skips_left_ = 0;
};

}  // namespace mainstay::compress
