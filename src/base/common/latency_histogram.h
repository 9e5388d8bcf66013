// LatencyHistogram counts durations in fixed memory, and computes their percentiles.
//
// Threads     It is not thread-safe.
// Limits      Between 10 microseconds and 5 minutes, percentiles are rounded up by at most 9%.
#pragma once

#include <array>
#include <cstdint>

namespace mainstay {

class LatencyHistogram {
 public:
  // All fields are zero for an empty histogram.
  struct Summary {
    uint64_t count = 0;
    double median_seconds = 0;
    // The 99th percentile. It leaves out at least the longest duration, unless that is the only one.
    double p99_seconds = 0;
    double slowest_seconds = 0;
  };

  // Counts one duration.
  void Record(double seconds);
  // Counts all durations of `other`.
  void Add(const LatencyHistogram& other);
  uint64_t count() const { return count_; }
  Summary Summarize() const;

 private:
  // Returns the `rank`th shortest duration.
  double SecondsAt(uint64_t rank) const;

  uint64_t count_ = 0;
  double slowest_seconds_ = 0;
  std::array<uint32_t, 200> buckets_{};
};

}  // namespace mainstay
