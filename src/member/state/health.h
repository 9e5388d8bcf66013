// Health holds the member's one verdict on whether it makes progress. HealthMonitor
// (member/server/health_monitor.h) sets it.
//
// Threads     All methods are thread-safe.
// Sources     docs/internals/health.md.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "base/env/activity.h"
#include "base/env/clock.h"

namespace mainstay::member {

// A part of the member that can stop making progress while the process stays alive. kWatches stands
// for all reads from the store's disk, on which ranges depend too.
enum class Stage : uint8_t { kWal, kReplication, kApplier, kWatches };
inline constexpr std::array kStages = {Stage::kWal, Stage::kReplication, Stage::kApplier,
                                       Stage::kWatches};

// What the stalls mean for clients, in ascending order of severity.
enum class Condition : uint8_t {
  kHealthy,
  kSuspect,   // A stall has just begun, or stalls keep returning.
  kDegraded,  // A stall has lasted for Options::lasting_stall(), but writes may still complete.
  kBlocked,   // A stall has lasted for as long, and no write completes before it ends.
};

class Health {
 public:
  // Records that `stage` has been stalled since `since`. kNever means that it makes progress.
  void Set(Stage stage, MonoTime since) { since_[static_cast<size_t>(stage)] = since; }
  MonoTime StalledSince(Stage stage) const { return since_[static_cast<size_t>(stage)]; }
  bool Stalled(Stage stage) const { return StalledSince(stage) != kNever; }

  void set_condition(Condition value) { condition_ = value; }
  Condition condition() const { return condition_; }

  // The work of the stages that use the disk.
  Activity wal, applier, reads;
  // True while the applier installs a snapshot, for which it may wait long for other threads.
  std::atomic<bool> installing{false};

 private:
  std::array<std::atomic<MonoTime>, kStages.size()> since_{kNever, kNever, kNever, kNever};
  std::atomic<Condition> condition_{Condition::kHealthy};
};

}  // namespace mainstay::member
