// SlowLineLimit decides which slow requests get a line in the log when there are many.
//
// Threads  Any. It takes a lock, so only slow requests ask.
// Limits   50 lines in 10 seconds. Beyond those, a request gets a line if it took more than twice
//          as long as each one before, so that the victims of a request do not hide it.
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
      : suppressed_total_(metrics.AddCounter("mainstay_slow_request_lines_suppressed_total",
                                             "Warnings of slow requests that were not logged.")) {}

  // Returns how many lines were suppressed since the last one, or nullopt to suppress this one.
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
