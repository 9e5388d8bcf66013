// Counts how often hostile runs reached the situations that the space checks examine.
#pragma once

#include <cstdint>

namespace mainstay::sim {

struct SpaceCounts {
  uint64_t refused_puts = 0;
  uint64_t refused_grants = 0;
  uint64_t refused_by_prefix = 0;
  uint64_t reserve_writes = 0;
  uint64_t compactions = 0;
  uint64_t undeleted_keys = 0;

  void operator+=(const SpaceCounts& other) {
    refused_puts += other.refused_puts;
    refused_grants += other.refused_grants;
    refused_by_prefix += other.refused_by_prefix;
    reserve_writes += other.reserve_writes;
    compactions += other.compactions;
    undeleted_keys += other.undeleted_keys;
  }
};

}  // namespace mainstay::sim
