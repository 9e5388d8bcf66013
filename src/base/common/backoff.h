// Backoff computes the pauses between the attempts of an operation that keeps failing. A loop that
// sleeps calls NextPause(). Code that is driven by events calls Failed() and Paused().
//
// Threads     Not thread-safe.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <utility>

#include "base/common/time_types.h"

namespace mainstay {

class Backoff {
 public:
  enum class FirstRetry : uint8_t { kAfterPause, kAtOnce };

  // The pauses double from `shortest` up to `longest`. With kAtOnce, a pause of zero precedes them.
  Backoff(std::chrono::nanoseconds shortest,
          std::chrono::nanoseconds longest,
          FirstRetry first = FirstRetry::kAfterPause)
      : first_(first == FirstRetry::kAtOnce ? std::chrono::nanoseconds(0) : shortest),
        shortest_(shortest),
        longest_(longest) {}

  // Returns the pause to make now, and doubles the following one.
  std::chrono::nanoseconds NextPause() {
    return std::exchange(pause_, std::min(std::max(2 * pause_, shortest_), longest_));
  }
  // Returns the pause that NextPause() would return.
  std::chrono::nanoseconds pause() const { return pause_; }

  // Starts the next pause, and returns the time at which it ends. A failure during a pause changes
  // nothing, so concurrent attempts count only once.
  MonoTime Failed(MonoTime now) {
    if (!Paused(now)) {
      until_ = now + NextPause();
    }
    return until_;
  }
  // Returns true during a pause that Failed() has started.
  bool Paused(MonoTime now) const { return now < until_; }

  // Ends the current pause, and starts again with the first one.
  void Reset() {
    pause_ = first_;
    until_ = MonoTime::min();
  }

 private:
  std::chrono::nanoseconds first_, shortest_, longest_;
  std::chrono::nanoseconds pause_ = first_;
  MonoTime until_ = MonoTime::min();
};

}  // namespace mainstay
