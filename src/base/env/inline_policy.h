// Two heuristics that LoopThreads (inline_runner.h) uses: when to busy-poll for events, and when to
// hand the event loop to the standby thread. Only inline_runner.cc and its tests use this header.
//
// Threads     Only the primary thread of an event loop uses these classes.
// Sources     docs/internals/inline-execution.md.
#pragma once

#include <algorithm>
#include <chrono>

namespace mainstay {

// Decides whether an event loop thread should briefly busy-poll (spin) for the next event before it
// sleeps. The thread spins only if each of the last kHitsMin events arrived within kSpinMax. The
// next event is then likely to arrive as quickly, so little CPU time is wasted.
class AdaptiveSpin {
 public:
  // The longest time to spin. This is long enough for a client on the same machine to receive a
  // response and send its next request.
  static constexpr std::chrono::nanoseconds kSpinMax = std::chrono::microseconds(200);
  static constexpr int kHitsMin = 8;

  // Returns true if each of the last kHitsMin waits for an event was shorter than kSpinMax.
  bool ShouldSpin() const { return hits_ == kHitsMin; }
  // Records how long the thread has waited for an event.
  void Record(std::chrono::nanoseconds idle) {
    hits_ = idle < kSpinMax ? std::min(hits_ + 1, kHitsMin) : 0;
  }

 private:
  int hits_ = 0;
};

// Limits how often an event loop's primary thread hands the loop to its standby thread. The primary
// thread does such a handoff in order to run a task that may block, without waking the task's own
// thread. This saves time only if no events arrive meanwhile, so that the standby thread stays
// asleep.
//
// A handoff during which the standby thread stays asleep adds 1 to a budget. Any other handoff
// subtracts kDisturbance. When the budget reaches 0, the next kAttemptsMin handoffs are refused.
// That number doubles each time the budget runs out again, up to kAttemptsMax.
class HandoffBudget {
 public:
  static constexpr int kMax = 64;
  static constexpr int kDisturbance = 2;
  static constexpr int kAttemptsMin = 32;
  static constexpr int kAttemptsMax = 4096;

  // Returns true if the event loop may be handed to the standby thread now. If the budget is 0,
  // counts the refusal, and refills half of the budget after enough refusals.
  bool Allows() {
    if (left_ == 0 && ++attempts_ > attempts_needed_) {
      attempts_ = 0;
      attempts_needed_ = std::min(2 * attempts_needed_, kAttemptsMax);
      left_ = kMax / 2;
    }
    return left_ > 0;
  }
  // Updates the budget after the primary thread has taken the event loop back. `disturbed` is true
  // if the standby thread had to wake up and run the loop in the meantime.
  void Record(bool disturbed) {
    left_ = std::clamp(left_ + (disturbed ? -kDisturbance : 1), 0, kMax);
    if (left_ == kMax) {
      attempts_needed_ = kAttemptsMin;
    }
  }

 private:
  int left_ = kMax / 2;
  int attempts_ = 0;  // The number of handoffs that were refused since the budget reached 0.
  int attempts_needed_ = kAttemptsMin;
};

}  // namespace mainstay
