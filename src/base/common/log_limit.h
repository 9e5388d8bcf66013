// Limits how often the server log repeats a message, so that nobody can fill the log by provoking
// the same failure again and again. One limit applies to all callers of MS_LOG. Code that needs a
// stricter limit has its own LogLimit.
//
// Threads     LogLimit is not thread-safe. The free functions are.
// Limits      Each warning or error appears at most 50 times in 10 seconds. The log level "debug"
//             turns that limit off.
#pragma once

#include <chrono>
#include <cstdint>

#include "base/common/time_types.h"

namespace mainstay {

// Allows `lines_max` lines in each window of time. A window begins with its first line.
class LogLimit {
 public:
  explicit LogLimit(std::chrono::nanoseconds window, uint64_t lines_max = 1)
      : window_(window), lines_max_(lines_max) {}

  // Counts a line, and returns true if it may be written.
  bool Allow(MonoTime now) {
    if (now >= window_end_) {
      window_end_ = now + window_;
      lines_ = 0;
    }
    return ++lines_ <= lines_max_;
  }
  // Ends the window, so that the next line is allowed.
  void Reset() { window_end_ = MonoTime::min(); }

  // Returns when the latest window ends.
  MonoTime window_end() const { return window_end_; }
  // Returns how many lines were refused in the latest window.
  uint64_t refused() const { return lines_ > lines_max_ ? lines_ - lines_max_ : 0; }

 private:
  std::chrono::nanoseconds window_;
  uint64_t lines_max_;
  MonoTime window_end_ = MonoTime::min();
  uint64_t lines_ = 0;
};

// Turns on the limit of MS_LOG. It is off by default, because it depends on the real clock.
void LimitRepeatedLogLines();
// Logs the number of suppressed lines for each message whose 10 seconds are over. The next limited
// line does that too, and FlushLog() does it for all messages.
void ReportSuppressedLogLines();

}  // namespace mainstay
