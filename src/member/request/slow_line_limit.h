// SlowLineLimit limits the rate of slow-request warnings in the server log.
//
// Threads     Admit() is thread-safe. It takes a lock, so call it only for slow requests.
// Limits      50 warnings are allowed in 10 seconds. Beyond that, a request is logged only if it
//             took more than twice as long as every request logged in that window. This keeps one
//             very slow request from being hidden by the many requests that it delayed.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/env/clock.h"

namespace mainstay::server {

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
    if (now >= window_end_) {
      window_end_ = now + kWindow;
      lines_ = 0;
      longest_ = {};
    }
    if (lines_ >= kLinesMax && took / 2 <= longest_) {
      ++suppressed_;
      suppressed_total_.Add();
      return std::nullopt;
    }
    ++lines_;
    longest_ = std::max(longest_, took);
    return std::exchange(suppressed_, 0);
  }

 private:
  static constexpr std::chrono::seconds kWindow{10};
  static constexpr int kLinesMax = 50;

  Counter& suppressed_total_;
  Mutex mu_;
  MonoTime window_end_ ABSL_GUARDED_BY(mu_) = MonoTime::min();
  int lines_ ABSL_GUARDED_BY(mu_) = 0;
  std::chrono::nanoseconds longest_ ABSL_GUARDED_BY(mu_){0};
  uint64_t suppressed_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace mainstay::server
