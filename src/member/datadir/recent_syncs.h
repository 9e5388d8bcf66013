// RecentSyncs summarizes how long the latest WAL syncs took. etcd's histogram of sync durations
// counts from startup, so it hides a disk that became slow a minute ago.
//
// The syncs are counted in two periods, the current one and the one before. A period ends after 30
// seconds, or later if it does not have 20 syncs yet. On a busy member the summary therefore covers
// the last 30 to 60 seconds.
//
// Threads     All methods are thread-safe.
#pragma once

#include "base/common/latency_histogram.h"
#include "base/common/mutex.h"
#include "base/env/clock.h"

namespace mainstay::member {

class RecentSyncs {
 public:
  // All fields are zero before the first sync.
  struct Summary : LatencyHistogram::Summary {
    MonoTime since{0};  // When the first of the counted syncs began.
  };

  // Records one sync.
  void Record(MonoTime began, MonoTime ended);
  // Returns the summary of the current and the previous period.
  Summary Summarize() const;

 private:
  struct Period {
    MonoTime began{0};
    LatencyHistogram syncs{};
  };

  mutable Mutex mu_;
  Period current_ ABSL_GUARDED_BY(mu_);
  Period previous_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
