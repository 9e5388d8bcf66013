// The internal state of a Lessor, shared by lessor.cc and primary.cc.
#pragma once

#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_set.h"

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "store/lease/lessor.h"

namespace mainstay::lease {

inline constexpr Time kForever = Time::max();
// A pass over many leases releases the mutex after this many, so that other threads need not wait.
inline constexpr int kLeasesPerLock = 4096;

// Returns `now` + `seconds`, clamped so that the result does not overflow or reach kForever. The
// clamping is needed because `seconds` may be an unchecked TTL from a Raft entry or a snapshot.
inline Time After(Time now, int64_t seconds) {
  const Time span = std::chrono::seconds(std::clamp<int64_t>(seconds, 0, kTtlMaxSeconds));
  return std::min(now, kForever - Time(1) - span) + span;
}

struct Lease {
  int64_t ttl_seconds = 0;
  int64_t remaining_seconds = 0;  // Remaining TTL from the last checkpoint, or 0 if there is none.
  // The time at which the lease expires. Only the leader tracks it. Other members keep kForever.
  Time deadline = kForever;
  // When the expiry timer fires. A renewal moves only the deadline, and the timer follows when it fires.
  Time timer_at = kForever;
  // The deadline at the end of State::former_term, if there was one.
  Time former_deadline = kForever;
  Time checkpoint_at = kForever;  // When the next checkpoint is due, or kForever if none is needed.
  // The number of the DueCheckpoints() call that last returned a checkpoint for this lease,
  // counting from 1. It is 0 if there was no checkpoint since the last renewal. Renew() uses it to
  // detect a checkpoint that may be in the Raft log but is not applied yet.
  uint64_t checkpoint_round = 0;
  // The entry that granted the lease or applied its last checkpoint, or a later one.
  Index changed_at{};
  int32_t hint_seconds = 0;  // The remaining TTL from the current term's last hint, or 0.
  bool renewed = false;      // True if this member has renewed the lease since its last Promote().
  bool queued = false;       // True if `timer_at` is a position in State::expired.
  bool restarted = false;    // True if `deadline` comes from Promote(), and not from a client.
};

// The timers of one kind, ordered by time. Each lease remembers the time of its own timer.
class Timers {
 public:
  // Moves the timer of lease `id` from `at` to `to`, and updates `at`. kForever means no timer.
  void Move(LeaseId id, Time& at, Time to) {
    timers_.erase({std::exchange(at, to), id});
    if (to != kForever) {
      timers_.emplace(to, id);
    }
  }
  // Returns the lease with the earliest timer, if that timer is due at `now`.
  std::optional<LeaseId> Due(Time now) const {
    const auto first = timers_.begin();
    return first != timers_.end() && first->first <= now ? std::optional(first->second)
                                                         : std::nullopt;
  }
  void Clear() { timers_.clear(); }
  size_t size() const { return timers_.size(); }

 private:
  absl::btree_set<std::pair<Time, LeaseId>> timers_;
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
  // Moves the lease's expiry timer to `at`, and takes the lease out of `expired`.
  void SetTimer(LeaseId id, Lease& lease, Time at) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu);
  // Schedules the lease's next checkpoint or hint, if it needs one before it expires.
  void ScheduleCheckpoint(LeaseId id, Lease& lease, Time now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu);

  // Records that the member runs at `now`. If it was paused before, postpones the deadlines. Call
  // this method before using a deadline.
  void DiscountPause(Time now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu);

  const LessorOptions options;
  Counter& granted_total;
  Counter& revoked_total;
  Counter& renewed_total;
  Histogram& ttl_seconds;

  mutable Mutex mu;
  // A hash table would need three times its memory while it grows.
  std::map<int64_t, Lease> leases ABSL_GUARDED_BY(mu);
  // The Raft term in which this member became leader. Unset while it is not the leader.
  std::optional<Term> term ABSL_GUARDED_BY(mu);
  std::optional<Term> former_term ABSL_GUARDED_BY(mu);  // The last term that Demote() has ended.
  Time ran_at ABSL_GUARDED_BY(mu){0};  // The last time at which the primary is known to have run.
  // The timers that expire leases. On the leader, every lease has one or is in `expired`.
  Timers expiries ABSL_GUARDED_BY(mu);
  // The leases that wait for their revocation, ordered by the deadline plus the TTL. Short leases
  // thus overtake long ones, but not forever.
  Timers expired ABSL_GUARDED_BY(mu);
  Timers checkpoints ABSL_GUARDED_BY(mu);  // Checkpoint timers, at most one per lease.
  uint64_t checkpoint_rounds_proposed ABSL_GUARDED_BY(mu) = 0;
  std::map<LeaseId, std::vector<Waiter>> waiters ABSL_GUARDED_BY(mu);
  size_t waiter_count ABSL_GUARDED_BY(mu) = 0;
};

}  // namespace mainstay::lease
