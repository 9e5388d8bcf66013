// A report is all that a member tells the other members about itself. Every ping carries one, as a
// mainstay.PeerReport. Raft's safety never depends on a report.
//
// Sources     docs/internals/control.md.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

namespace mainstay::member {

using Span = std::chrono::nanoseconds;

// The limit of a store that has neither a quota nor a known disk size.
inline constexpr int64_t kNoLimit = INT64_MAX;

// How well a member could lead.
struct Fitness {
  bool unfit = false;            // It is stalled, out of space or under repair.
  bool recently_faulty = false;  // It has recently given up leadership because of a fault.
  bool clean_quorum = false;     // It reaches a quorum over direct links that are free of loss.
  bool relayed = false;          // It reaches some voter only through another member.
  bool quorum_without_leader = false;  // It is connected to a quorum that excludes the leader.
  bool dials_all = false;              // It has opened a connection to every voter that it hears.
  Span delay{0};  // The longest recent wait for its WAL, applier, watches or processor.
  std::optional<Span> round_trip{};  // The time in which it can hear from a quorum.
};

// A member's limits, and its settings for emergency compaction.
struct SpaceLimits {
  int64_t quota_bytes = kNoLimit;
  // See the fields of DiskPlan that have the same names. `current_disk_limit` is 0 while the member
  // takes or applies no entries for lack of space.
  int64_t disk_limit = kNoLimit, current_disk_limit = kNoLimit, put_cost_max = kNoLimit;
  Span retention{0};  // The member's --emergency-compaction-retention.
  // Why the member forbids emergency compactions, or empty if it allows them. The text continues a
  // sentence that begins with the member's name.
  std::string objection{};
  int64_t index_budget = kNoLimit;  // See Budgets::index_bytes.
};

struct Report {
  Fitness fitness{};
  SpaceLimits space{};
};

// What another member has last said about itself.
struct LatestReport {
  bool needs_relay() const { return recent && report->fitness.relayed; }

  // It is kept while the member is down. It is unset before the first report, and with `runs_etcd`.
  std::optional<Report> report{};
  bool recent = false;  // True if `report` is at most a few election timeouts old.
  // True if the member has opened a stream without Mainstay's headers. Silence never sets this field.
  // Neither does Mainstay 0.3.0, which has the space rules but sends no reports.
  bool runs_etcd = false;
};

}  // namespace mainstay::member
