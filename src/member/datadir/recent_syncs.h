// RecentSyncs summarizes how long the latest WAL syncs took. etcd's histogram of sync durations
// counts from startup, so it hides a disk that became slow a minute ago.
//
// The syncs are counted in two periods, the current one and the one before. A period ends after 30
// seconds, or later if it does not have 20 syncs yet. On a busy member the summary therefore covers
// the last 30 to 60 seconds.
//
// Threads     All methods are thread-safe.
// Limits      The memory is fixed. Percentiles are rounded up by at most 9%.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>

#include "base/common/mutex.h"
#include "base/env/clock.h"

namespace mainstay::server {

class RecentSyncs {
 public:
  // All fields are zero before the first sync.
  struct Summary {
    uint64_t count = 0;
    MonoTime since{0};  // When the first of the counted syncs began.
    double median_seconds = 0;
    // The 99th percentile. It leaves out at least the slowest sync, unless that is the only one.
    double p99_seconds = 0;
    double slowest_seconds = 0;
  };

  // Records one sync.
  void Record(MonoTime began, MonoTime ended);
  // Returns the summary of the current and the previous period.
  Summary Summarize() const;

 private:
  static constexpr size_t kBuckets = 200;
  struct Period {
    uint64_t count = 0;
    MonoTime began{0};
    double slowest_seconds = 0;
    std::array<uint32_t, kBuckets> buckets{};
  };

  mutable Mutex mu_;
  Period current_ ABSL_GUARDED_BY(mu_);
  Period previous_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
