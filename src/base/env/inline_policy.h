// Two heuristics for an event loop (see LoopThreads in inline_runner.h). AdaptiveSpin decides when
// to busy-poll for events. HandoffBudget decides when a spare thread may run the loop while the
// loop's primary thread does blocking work. Only inline_runner.cc and its tests use this header.
//
// Threads     Only the primary thread of an event loop uses these classes.
// Sources     docs/internals/inline-execution.md.
#pragma once

#include <algorithm>
#include <chrono>

namespace mainstay {

// Decides whether an event loop thread should briefly busy-poll (spin) for the next event before
// sleeping. The thread spins only if each of its last kHitsMin waits was shorter than kSpinMax. The
// next wait is then likely to be short too, so spinning wastes little CPU time.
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

// Limits how often an event loop's primary thread hands the loop over to a spare thread. The
// primary thread does so in order to run a blocking task itself, which avoids waking the task's
// thread. This "handoff" gains nothing if an event arrives meanwhile, because the spare thread must
// then be woken instead.
//
// The class keeps a budget of points. A handoff earns 1 point if the spare thread stays asleep, and
// costs kDisturbance points if the spare thread wakes up. At 0 points, the next kAttemptsMin
// handoffs are refused. The number of refusals doubles each time the budget runs out again, up to
// kAttemptsMax.
class HandoffBudget {
 public:
  static constexpr int kMax = 64;
  static constexpr int kDisturbance = 2;
  static constexpr int kAttemptsMin = 32;
  static constexpr int kAttemptsMax = 4096;

  // Returns true if the event loop may be handed over to its spare thread now, which requires
  // points in the budget (`left_`). Once the points run out, the next `attempts_needed_` calls
  // return false. The budget is then refilled to half of kMax.
  bool Allows() {
    if (left_ == 0 && ++attempts_ > attempts_needed_) {
      attempts_ = 0;
      attempts_needed_ = std::min(2 * attempts_needed_, kAttemptsMax);
      left_ = kMax / 2;
    }
    return left_ > 0;
  }
  // Records the outcome of handing the event loop over to its spare thread. `disturbed` is true if
  // the spare thread had to wake up. A disturbed handoff saved no time and lowers the budget, while
  // any other handoff raises the budget.
  void Record(bool disturbed) {
    left_ = std::clamp(left_ + (disturbed ? -kDisturbance : 1), 0, kMax);
    if (left_ == kMax) {
      attempts_needed_ = kAttemptsMin;
    }
  }

 private:
  int left_ = kMax / 2;
  int attempts_ = 0;  // How often Allows() has returned false since the budget (`left_`) ran out.
  int attempts_needed_ = kAttemptsMin;
};

}  // namespace mainstay
