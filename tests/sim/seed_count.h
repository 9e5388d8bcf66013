// Chooses how many seeds a test runs that plays a fixed scenario on the simulated cluster.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstdlib>

// The build sets this to 1 if the server's libraries are unoptimized or sanitized.
#ifndef MAINSTAY_SLOW_BUILD
#define MAINSTAY_SLOW_BUILD 0
#endif

namespace mainstay::sim {

// Returns `normal`, or a tenth of it in an unoptimized or sanitized build. The environment variable
// MAINSTAY_SIM_SCALE multiplies the result, for a longer test.
inline uint64_t SeedCount(uint64_t normal) {
  const char* const scale = std::getenv("MAINSTAY_SIM_SCALE");
  return std::max<uint64_t>(MAINSTAY_SLOW_BUILD ? normal / 10 : normal, 1) *
         std::max<uint64_t>(scale != nullptr ? std::strtoull(scale, nullptr, 10) : 1, 1);
}

}  // namespace mainstay::sim
