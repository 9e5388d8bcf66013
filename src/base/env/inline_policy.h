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
  // The longest time to busy-poll (spin) for the next event. It is long enough for a client on the
  // same machine to receive a response and send its next request. That request is then handled
  // without the delay of waking a thread.
  static constexpr std::chrono::nanoseconds kSpinMax = std::chrono::microseconds(200);
  static constexpr int kHitsMin = 8;

  // Returns true if the thread should busy-poll for the next event instead of sleeping. That is the
  // case if each of the last kHitsMin waits was shorter than kSpinMax, because the next wait is
  // then probably short too.
  bool ShouldSpin() const { return hits_ == kHitsMin; }
  // Records how long the thread has waited for an event.
  void Record(std::chrono::nanoseconds idle) {
    hits_ = idle < kSpinMax ? std::min(hits_ + 1, kHitsMin) : 0;
  }

 private:
  int hits_ = 0;
};

// Limits how often an event loop's primary thread hands the loop over to a spare thread. After such
// a "handoff", the primary thread can run another thread's blocking task itself, which saves the
// time to wake that other thread. If an event arrives meanwhile, the spare thread must be woken, so
// the handoff has saved nothing.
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

  // Returns true if the event loop may be handed over to its spare thread now. Handoffs that save
  // no time use up a budget of points (`left_`). At 0 points, the next `attempts_needed_` calls
  // return false. The budget is then refilled to half of kMax, to test whether handoffs pay off
  // again.
  bool Allows() {
    if (left_ == 0 && ++attempts_ > attempts_needed_) {
      attempts_ = 0;
      attempts_needed_ = std::min(2 * attempts_needed_, kAttemptsMax);
      left_ = kMax / 2;
    }
    return left_ > 0;
  }
  // Records whether handing the event loop over to its spare thread has paid off. The purpose of a
  // handoff is to avoid waking any thread. It has therefore failed if the spare thread had to wake
  // up (`disturbed`). A failure lowers the budget for further handoffs, and a success raises it.
  void Record(bool disturbed) {
    left_ = std::clamp(left_ + (disturbed ? -kDisturbance : 1), 0, kMax);
    if (left_ == kMax) {
      attempts_needed_ = kAttemptsMin;
    }
  }

 private:
  int left_ = kMax / 2;
  int attempts_ = 0;  // The number of handoffs that Allows() has refused since `left_` reached 0.
  int attempts_needed_ = kAttemptsMin;
};

}  // namespace mainstay
