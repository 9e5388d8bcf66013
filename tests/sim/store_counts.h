// StoreCounts counts what the storage engine has done in a run. The counts show whether the runs
// reach the code that they are meant to test.
#pragma once

#include <cstdint>

namespace mainstay::sim {

struct StoreCounts {
  uint64_t sealed_segments = 0;     // Value log segments after which a new one was created.
  uint64_t compacted_segments = 0;  // Segments that garbage collection has written.
  uint64_t delta_blocks = 0;        // Compressed delta blocks that startups have found.
  uint64_t collections = 0;         // Garbage collections, including those that failed.
  uint64_t failed_collections = 0;
  uint64_t begun_checkpoints = 0;  // Index checkpoints whose temporary file was complete.
  uint64_t checkpoints = 0;        // Index checkpoints that were renamed into place.
  uint64_t starts_from_checkpoint = 0;
  uint64_t damaged_stores = 0;  // Startups that found the store damaged or unreadable.
  uint64_t comparisons = 0;     // Full comparisons of a store with the History.
  uint64_t adopted_copies = 0;  // Value logs that have arrived from another member.
  uint64_t refused_copies = 0;  // Snapshots without segments, because one of them was suspect.

  StoreCounts& operator+=(const StoreCounts& other) {
    sealed_segments += other.sealed_segments;
    compacted_segments += other.compacted_segments;
    delta_blocks += other.delta_blocks;
    collections += other.collections;
    failed_collections += other.failed_collections;
    begun_checkpoints += other.begun_checkpoints;
    checkpoints += other.checkpoints;
    starts_from_checkpoint += other.starts_from_checkpoint;
    damaged_stores += other.damaged_stores;
    comparisons += other.comparisons;
    adopted_copies += other.adopted_copies;
    refused_copies += other.refused_copies;
    return *this;
  }
};

}  // namespace mainstay::sim
