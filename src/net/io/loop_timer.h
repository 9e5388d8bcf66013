// LoopTimer is a one-shot timer on an event loop. Destroying it cancels the pending callback.
//
// Threads     Create, use and destroy it on the loop's thread.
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

  // Schedules `work` to run after `delay`, and cancels any earlier callback. `work` may destroy
  // this timer.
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
