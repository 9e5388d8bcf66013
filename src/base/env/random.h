// Random is the interface for random numbers. Tests and the simulator use a seeded generator, so
// that their runs can be reproduced.
#pragma once

#include <cstdint>

namespace mainstay {

class Random {
 public:
  virtual ~Random() = default;
  virtual uint64_t Next64() = 0;
  // Returns a uniformly distributed number in [0, bound). REQUIRES: bound > 0.
  uint64_t Below(uint64_t bound) {
    // Map the 64-bit number to [0, bound) by taking the high half of its product with `bound`. The
    // resulting bias of at most bound / 2^64 is negligible for jitter, IDs and tests.
    return static_cast<uint64_t>((static_cast<unsigned __int128>(Next64()) * bound) >> 64);
  }
};

// The SplitMix64 generator. A given seed produces the same sequence on every machine. It is not
// cryptographically secure.
class SeededRandom : public Random {
 public:
  explicit SeededRandom(uint64_t seed) : state_(seed) {}
  uint64_t Next64() override {
    uint64_t z = state_ += 0x9E3779B97F4A7C15;
    z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9;
    z = (z ^ z >> 27) * 0x94D049BB133111EB;
    return z ^ z >> 31;
  }

 private:
  uint64_t state_;
};

// Returns a thread-safe Random that reads from the kernel's secure generator.
Random& SystemRandom();

}  // namespace mainstay
