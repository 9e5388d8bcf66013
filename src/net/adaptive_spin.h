// AdaptiveSpin: decides whether a thread polls for a moment before it sleeps. A wake-up takes
// longer than most requests, and a client often sends its next request right after an answer.
//
// Invariants  I1 at most one spin in kHitsMin finds no event.
// Threads     The owner's.
#pragma once

#include <algorithm>
#include <chrono>

namespace mainstay::net {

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

}  // namespace mainstay::net
