// SlowLineLimit limits the rate of slow-request warnings in the server log. One stall makes
// thousands of requests slow, and a line for each would flood the log of a member that is already
// struggling.
//
// Threads     Admit() is thread-safe. It takes a lock, so call it only for slow requests.
// Limits      50 warnings are allowed in 10 seconds. Beyond that, a request is logged only if it
//             took more than twice as long as every request logged in that window. This keeps one
//             very slow request from being hidden by the many requests that it delayed. Each such
//             line doubles the threshold, so there are only a few. The rate is a round choice
//             between enough samples to diagnose a stall and the size of the log.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

#include "base/common/log_limit.h"
#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/env/clock.h"

namespace mainstay::member {

class SlowLineLimit {
 public:
  explicit SlowLineLimit(MetricRegistry& metrics)
      : suppressed_total_(
            metrics.AddCounter("mainstay_slow_request_lines_suppressed_total",
                               "Number of slow-request warnings that were left out of "
                               "the server log because of its rate limit.")) {}

  // Decides whether to log a warning about a slow request that ran for `took`. Returns nullopt if
  // the warning must be suppressed. Otherwise returns how many warnings were suppressed since the
  // last logged warning.
  std::optional<uint64_t> Admit(MonoTime now, std::chrono::nanoseconds took) {
    MutexLock lock(mu_);
    if (now >= limit_.window_end()) {
      longest_ = {};
    }
    if (!limit_.Allow(now) && took / 2 <= longest_) {
      ++suppressed_;
      suppressed_total_.Add();
      return std::nullopt;
    }
    longest_ = std::max(longest_, took);
    return std::exchange(suppressed_, 0);
  }

 private:
  Counter& suppressed_total_;
  Mutex mu_;
  LogLimit limit_ ABSL_GUARDED_BY(mu_){std::chrono::seconds(10), 50};
  std::chrono::nanoseconds longest_ ABSL_GUARDED_BY(mu_){0};
  uint64_t suppressed_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace mainstay::member
