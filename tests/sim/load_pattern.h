// LoadPattern decides when the simulated clients are active. Busy periods of a few seconds
// alternate with quiet periods, for all clients together. Most faults start during busy periods.
#pragma once

#include <algorithm>

#include "tests/sim/world.h"

namespace mainstay::sim {

class LoadPattern {
 public:
  explicit LoadPattern(World& world) : world_(world) {}

  bool busy() {
    Advance();
    return !steady_ && world_.now() >= from_;
  }
  // Returns how long a client waits before its next request: until the next period of load begins,
  // plus a random time of at most `pause_max`.
  Span Pause(Span pause_max) {
    if (steady_) {
      return world_.Between(Span(0), std::max(pause_max, kSteadyPauseMax));
    }
    return TimeUntilBusy() + world_.Between(Span(0), pause_max);
  }
  // Returns the time until the next busy period, or zero during a busy period.
  Span TimeUntilBusy() {
    Advance();
    return std::max(Span(0), from_ - world_.now());
  }
  // Switches to a light, steady load for the rest of the run.
  void MakeSteady() { steady_ = true; }
  bool steady() const { return steady_; }

 private:
  static constexpr Span kBusyMin = std::chrono::seconds(2);
  static constexpr Span kBusyMax = std::chrono::seconds(10);
  static constexpr Span kQuietMax = std::chrono::seconds(20);
  static constexpr Span kSteadyPauseMax = std::chrono::seconds(2);

  void Advance() {
    while (world_.now() >= until_) {
      from_ = until_ + (until_ == MonoTime{0} ? Span(0) : world_.Between(Span(0), kQuietMax));
      until_ = from_ + world_.Between(kBusyMin, kBusyMax);
    }
  }

  World& world_;
  MonoTime from_{0};  // The start of the current or next busy period.
  MonoTime until_{0};
  bool steady_ = false;
};

}  // namespace mainstay::sim
