// HandoffBudget: decides whether a loop's thread may hand the loop to its standby thread and wait
// for the disk itself.
//
// Role        That helps a single request, but with other traffic the two threads get in each
//             other's way. A quiet handoff earns budget and a disturbed one costs more. Without
//             budget, handoffs are tried again after a number of attempts that doubles each time.
// Threads     The loop's first thread.
#pragma once

#include <algorithm>

namespace mainstay::net {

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

}  // namespace mainstay::net
