// LoopTimer: one deadline on a loop that is cancelled when the timer is destroyed.
//
// Threads  The loop's, construction and destruction included.
#pragma once

#include <optional>

#include "net/io/loop.h"

namespace mainstay::net {

class LoopTimer {
 public:
  explicit LoopTimer(Loop& loop) : loop_(loop) {}
  LoopTimer(const LoopTimer&) = delete;
  LoopTimer& operator=(const LoopTimer&) = delete;
  ~LoopTimer() { Cancel(); }

  // Replaces what was set before. `work` may destroy this timer.
  void Set(std::chrono::nanoseconds delay, absl::AnyInvocable<void()> work) {
    Cancel();
    timer_ = loop_.After(delay, [this, work = std::move(work)]() mutable {
      timer_.reset();
      work();
    });
  }
  void Cancel() {
    if (timer_) {
      loop_.Cancel(*timer_);
      timer_.reset();
    }
  }
  bool armed() const { return timer_.has_value(); }

 private:
  Loop& loop_;
  std::optional<Loop::Timer> timer_;
};

}  // namespace mainstay::net
