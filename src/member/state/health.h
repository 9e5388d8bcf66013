// Health holds the member's one verdict on whether it makes progress.
//
// Threads     All methods are thread-safe.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "base/env/clock.h"

namespace mainstay::server {

// A part of the member that can stop making progress while the process stays alive.
enum class Stage : uint8_t { kWal, kReplication, kApplier, kWatches };

class Health {
 public:
  // Records that `stage` has been stalled since `since`. kNever means that it makes progress.
  void Set(Stage stage, MonoTime since) { since_[static_cast<size_t>(stage)] = since; }
  MonoTime StalledSince(Stage stage) const { return since_[static_cast<size_t>(stage)]; }
  bool Stalled(Stage stage) const { return StalledSince(stage) != kNever; }

 private:
  std::array<std::atomic<MonoTime>, 4> since_{kNever, kNever, kNever, kNever};
};

}  // namespace mainstay::server
