// The internal state of a Lessor, shared by lessor.cc and primary.cc.
#pragma once

#include <algorithm>
#include <chrono>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "store/lease/deadlines.h"
#include "store/lease/lessor.h"

namespace mainstay::lease {

inline constexpr Time kForever = Time::max();

// Returns `now` + `seconds`, clamped so that the result does not overflow or reach kForever. The
// clamping is needed because `seconds` may be an unchecked TTL from a Raft entry or a snapshot.
inline Time After(Time now, int64_t seconds) {
  const Time span = std::chrono::seconds(std::clamp<int64_t>(seconds, 0, kTtlMaxSeconds));
  return std::min(now, kForever - Time(1) - span) + span;
}

struct Lease {
  int64_t ttl_seconds = 0;
  int64_t remaining_seconds = 0;  // Remaining TTL from the last checkpoint, or 0 if there is none.
  uint64_t serial = 0;  // Distinguishes this lease from revoked leases that had the same ID.
  // The time at which the lease expires. Only the leader tracks it. Other members keep kForever.
  Time deadline = kForever;
  // The deadline at the end of State::former_term, if there was one.
  Time former_deadline = kForever;
  Time checkpoint_at = kForever;  // When the next checkpoint is due, or kForever if none is needed.
  // The number of the DueCheckpoints() call that last returned a checkpoint for this lease,
  // counting from 1. It is 0 if there was no checkpoint since the last renewal. Renew() uses it to
  // detect a checkpoint that may be in the Raft log but is not applied yet.
  uint64_t checkpoint_round = 0;
  bool checkpoint_queued = false;  // True if State::checkpoints has a timer for this lease.
  bool restarted = false;  // True if `deadline` comes from Promote(), and not from a client.
  KeySet keys;
};

using Waiter = absl::AnyInvocable<void()>;

struct Lessor::State {
  State(LessorOptions o, MetricRegistry& metrics);

  Lease* Find(LeaseId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu) {
    const auto at = leases.find(id.value());
    return at == leases.end() ? nullptr : &at->second;
  }
  // Sets the lease's deadline and starts its expiry timer. Only called on the leader.
  void Arm(LeaseId id, Lease& lease, Time deadline) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu);
  // Schedules the lease's next checkpoint, which replicates its remaining TTL through Raft.
  // Schedules none if lease checkpoints are disabled or the lease would expire first.
  void ScheduleCheckpoint(LeaseId id, Lease& lease, Time now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu);
  // Handles an expiry timer that has fired. Returns the lease if it has expired, and null if it was
  // revoked or renewed. A renewal does not move the timer, so this method restarts the timer of a
  // renewed lease.
  Lease* Expired(const Deadlines::Entry& entry, Time now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu);

  // Records that the member runs at `now`. If it was paused before, postpones the deadlines. Call
  // this method before using a deadline.
  void DiscountPause(Time now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu);

  const LessorOptions options;
  Counter& granted_total;
  Counter& revoked_total;
  Counter& renewed_total;
  Histogram& ttl_seconds;

  mutable Mutex mu;
  absl::flat_hash_map<int64_t, Lease> leases ABSL_GUARDED_BY(mu);
  // The Raft term in which this member became leader. Unset while it is not the leader.
  std::optional<Term> term ABSL_GUARDED_BY(mu);
  std::optional<Term> former_term ABSL_GUARDED_BY(mu);  // The last term that Demote() has ended.
  Time ran_at ABSL_GUARDED_BY(mu){0};  // The last time at which the primary is known to have run.
  uint64_t next_serial ABSL_GUARDED_BY(mu) = 1;
  // The timers that expire leases. On the leader, every lease has one.
  Deadlines expiries ABSL_GUARDED_BY(mu);
  Deadlines checkpoints ABSL_GUARDED_BY(mu);  // Checkpoint timers, at most one per lease.
  uint64_t checkpoint_rounds_proposed ABSL_GUARDED_BY(mu) = 0;
  std::map<LeaseId, std::vector<Waiter>> waiters ABSL_GUARDED_BY(mu);
  size_t waiter_count ABSL_GUARDED_BY(mu) = 0;
};

}  // namespace mainstay::lease
