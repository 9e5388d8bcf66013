// The two heuristics of LoopThreads, private to inline_runner.cc and its tests.
//
// Threads  A loop's first thread.
// Sources  docs/inline-execution.md.
#pragma once

#include <algorithm>
#include <chrono>

namespace mainstay {

// Decides whether the thread polls for a moment before it sleeps. At most one spin in kHitsMin
// finds no event.
class AdaptiveSpin {
 public:
  // The time that a client on the same, slow machine needs between two requests.
  static constexpr std::chrono::nanoseconds kSpinMax = std::chrono::microseconds(200);
  static constexpr int kHitsMin = 8;

  // True if spinning would have found the last kHitsMin events.
  bool ShouldSpin() const { return hits_ == kHitsMin; }
  // Records how long the thread has been without work.
  void Record(std::chrono::nanoseconds idle) {
    hits_ = idle < kSpinMax ? std::min(hits_ + 1, kHitsMin) : 0;
  }

 private:
  int hits_ = 0;
};

// Decides whether the thread may hand its loop to the standby thread. A quiet handoff earns budget
// and a disturbed one costs more. Without budget, it tries again after a number of attempts that
// doubles each time.
class HandoffBudget {
 public:
  static constexpr int kMax = 64;
  static constexpr int kDisturbance = 2;
  static constexpr int kAttemptsMin = 32;
  static constexpr int kAttemptsMax = 4096;

  // Counts an attempt, and returns true if the handoff may happen.
  bool Allows() {
    if (left_ == 0 && ++attempts_ > attempts_needed_) {
      attempts_ = 0;
      attempts_needed_ = std::min(2 * attempts_needed_, kAttemptsMax);
      left_ = kMax / 2;
    }
    return left_ > 0;
  }
  // Records a handoff. It was `disturbed` if the standby thread had work to do.
  void Record(bool disturbed) {
    left_ = std::clamp(left_ + (disturbed ? -kDisturbance : 1), 0, kMax);
    if (left_ == kMax) {
      attempts_needed_ = kAttemptsMin;
    }
  }

 private:
  int left_ = kMax / 2;
  int attempts_ = 0;  // since the budget ran out
  int attempts_needed_ = kAttemptsMin;
};

}  // namespace mainstay
