// Fitness describes how well a member could lead. Each member measures its own with a FitnessMeter,
// and followers report it in their heartbeat responses. Raft's safety never depends on it.
//
// Threads     FitnessMeter is not thread-safe. It runs on the raft thread.
// Sources     docs/internals/leader-placement.md.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>

#include "member/replication/driver_context.h"

namespace mainstay::member {

struct Fitness {
  // Reads and writes the fields of a heartbeat response that Raft does not use.
  static Fitness Of(const raft::Message& response);
  void WriteTo(raft::Message& response) const;
  friend bool operator==(const Fitness&, const Fitness&) = default;

  bool known = false;        // False for etcd, which reports nothing.
  bool unfit = false;        // It is stalled, out of space or under repair.
  bool suspect = false;      // It has recently given up leadership because of a fault.
  bool poor_links = false;   // It lacks a quorum of direct links that have been free of loss.
  bool relayed = false;      // It reaches some voter only through another member.
  bool independent = false;  // It is connected to a quorum that does not include the leader.
  bool receiving = false;    // Entries are arriving from the leader over a busy link.
  // The longest recent wait for its WAL, applier, watches or processor.
  std::chrono::microseconds delay{0};
  // The time in which it can hear from a quorum.
  std::optional<std::chrono::microseconds> round_trip{};
};

class FitnessMeter {
 public:
  explicit FitnessMeter(const DriverContext& context) : c_(context) {}

  // Returns this member's fitness, except for `suspect`. Call it once per tick.
  Fitness Measure(MonoTime now);
  // Returns true if, at the last measurement, every quorum needed a link that was losing packets.
  bool lossy() const { return lossy_; }
  // Like lossy(), but a single late message on a link is enough.
  bool unsteady() const { return unsteady_; }
  // Returns for how long the WAL, or the applier or the watches, have been stalled, or 0.
  std::chrono::nanoseconds WalStall(MonoTime now) const;
  std::chrono::nanoseconds ApplyStall(MonoTime now) const;

 private:
  std::chrono::nanoseconds StallOf(Stage stage, MonoTime now) const;
  std::chrono::nanoseconds SyncWait() const;
  std::chrono::nanoseconds MeasureDelay(MonoTime now);
  void MeasurePaths(MonoTime now, Fitness& fitness);

  const DriverContext& c_;
  MonoTime measured_at_ = c_.clock.Now();
  uint64_t applied_ = 0;
  MonoTime apply_waits_since_ = kNever;
  // The longest delays of the current and the previous period.
  std::chrono::nanoseconds delay_{0}, earlier_delay_{0};
  MonoTime period_end_{0};
  std::map<MemberId, MonoTime> lossy_at_;  // When each link last lost packets, if that is recent.
  bool lossy_ = false;
  bool unsteady_ = false;
};

}  // namespace mainstay::member
