// Two heuristics that LoopThreads (inline_runner.h) uses: when to busy-poll for events, and when to
// hand the event loop to the standby thread. Only inline_runner.cc and its tests use this header.
//
// Threads     Only the primary thread of an event loop uses these classes.
// Sources     docs/internals/inline-execution.md.
#pragma once

#include <algorithm>
#include <chrono>

namespace mainstay {

// Decides whether an event loop thread should briefly busy-poll (spin) before it sleeps. The thread
// spins only after kHitsMin consecutive events have each arrived within kSpinMax, so few spins are
// wasted.
class AdaptiveSpin {
 public:
  // The longest time to spin. It covers the gap between two consecutive requests of a client on the
  // same machine, even a slow one.
  static constexpr std::chrono::nanoseconds kSpinMax = std::chrono::microseconds(200);
  static constexpr int kHitsMin = 8;

  // Returns true if each of the last kHitsMin waits was short enough for spinning to find the
  // event.
  bool ShouldSpin() const { return hits_ == kHitsMin; }
  // Records how long the thread has waited for an event.
  void Record(std::chrono::nanoseconds idle) {
    hits_ = idle < kSpinMax ? std::min(hits_ + 1, kHitsMin) : 0;
  }

 private:
  int hits_ = 0;
};

// Decides whether an event loop thread may hand its loop to the standby thread in order to run a
// blocking task inline. A handoff only pays off if the standby thread stays idle. Each such handoff
// adds 1 to the budget, and each other handoff subtracts kDisturbance. When the budget is used up,
// handoffs are refused for a number of attempts that doubles each time.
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
  // Updates the budget after a handoff. `disturbed` is true if the standby thread had to run the
  // loop.
  void Record(bool disturbed) {
    left_ = std::clamp(left_ + (disturbed ? -kDisturbance : 1), 0, kMax);
    if (left_ == kMax) {
      attempts_needed_ = kAttemptsMin;
    }
  }

 private:
  int left_ = kMax / 2;
  int attempts_ = 0;  // Number of attempts since the budget ran out.
  int attempts_needed_ = kAttemptsMin;
};

}  // namespace mainstay
