// A small pseudo-random generator (SplitMix64) for the Raft core. A given seed yields the same
// sequence on every platform, which keeps tests and simulations reproducible.
#pragma once

#include <cstdint>

namespace mainstay::raft {

class SeededJitter {
 public:
  explicit SeededJitter(uint64_t seed) : state_(seed) {}
  uint64_t Next64() {
    uint64_t z = state_ += 0x9E3779B97F4A7C15;
    z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9;
    z = (z ^ z >> 27) * 0x94D049BB133111EB;
    return z ^ z >> 31;
  }
  // Returns a number in [0, bound). The slight modulo bias does not matter for timeouts.
  // REQUIRES: bound > 0.
  uint64_t Below(uint64_t bound) { return Next64() % bound; }

 private:
  uint64_t state_;
};

}  // namespace mainstay::raft
