// sim::Tide: when the cluster is used. Clients come and go together, as people do: some seconds
// full of requests, then a longer stretch with hardly any. Faults look for the busy ones.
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
  // How long a client waits before its next request, if it waits `pause_max` at most when busy.
  Span Pause(Span pause_max) {
    if (steady_) {
      return world_.Between(Span(0), std::max(pause_max, kSteadyPauseMax));
    }
    return TimeUntilBusy() + world_.Between(Span(0), pause_max);
  }
  // 0 when the tide is high.
  Span TimeUntilBusy() {
    Advance();
    return std::max(Span(0), from_ - world_.now());
  }
  // From now on clients ask now and then, evenly.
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
  MonoTime from_{0};  // the busy stretch that goes on, or comes next
  MonoTime until_{0};
  bool steady_ = false;
};

}  // namespace mainstay::sim
