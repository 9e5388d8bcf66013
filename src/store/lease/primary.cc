// The parts of Lessor that run only on the leader: expiry, renewal and checkpoint scheduling. None
// of this state is replicated.
#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "store/lease/lessor.h"
#include "store/lease/state.h"

namespace mainstay::lease {
namespace {

// A new leader lets at most this many leases expire in each second, as etcd does. That leaves a crowd of
// clients the time to reconnect.
constexpr size_t kRestartedExpiriesPerSecond = 750;
// A lease gets hints if its TTL is longer than this many intervals between hints.
constexpr int kHintedIntervalsMin = 2;

// Postpones deadlines so that at most `per_second` of them fall within any one second.
// REQUIRES: `deadlines` is sorted in ascending order.
void Spread(std::vector<std::pair<Time, LeaseId>>* deadlines, size_t per_second) {
  for (size_t i = per_second; i < deadlines->size(); ++i) {
    Time& deadline = (*deadlines)[i].first;
    deadline = std::max(deadline, (*deadlines)[i - per_second].first + std::chrono::seconds(1));
  }
}

}  // namespace

void Lessor::State::Arm(LeaseId id, Lease& lease, Time deadline) {
  MS_CHECK(term.has_value());  // Only the leader tracks lease deadlines (invariant I3 in lessor.h).
  lease.deadline = deadline;
  SetTimer(id, lease, deadline);
}

void Lessor::State::SetTimer(LeaseId id, Lease& lease, Time at) {
  if (std::exchange(lease.queued, false)) {
    expired.Move(id, lease.timer_at, kForever);
  }
  expiries.Move(id, lease.timer_at, at);
}

void Lessor::State::ScheduleCheckpoint(LeaseId id, Lease& lease, Time now) {
  MS_CHECK(term.has_value());  // Only the leader tracks lease deadlines (invariant I3 in lessor.h).
  if (!options.checkpoints) {
    // All hints are due together. They are then equally old when the leader fails, so the deadlines keep
    // their distances. A lease that is kept alive gets none, because each renewal would have to clear one.
    const Time interval = options.hint_interval;
    const Time due = std::min(lease.checkpoint_at, (now / interval + 1) * interval);
    const bool needed = !lease.renewed && due < lease.deadline &&
                        After(Time(0), lease.ttl_seconds) > kHintedIntervalsMin * interval;
    checkpoints.Move(id, lease.checkpoint_at, needed ? due : kForever);
    return;
  }
  const bool needed =
      lease.deadline != kForever && lease.deadline - now > options.checkpoint_interval;
  checkpoints.Move(id, lease.checkpoint_at, needed ? now + options.checkpoint_interval : kForever);
}

void Lessor::State::DiscountPause(Time now) {
  if (!term.has_value() || now <= ran_at) {
    return;
  }
  const Time before = std::exchange(ran_at, now);
  // One round always counts, so that leases still expire on a member that is always late.
  const Time pause = now - before - kExpiryRound;
  if (!options.discount_pauses || pause <= kExpiryRound) {
    return;
  }
  for (auto& [id, lease] : leases) {
    // A lease that had expired stays so, because its revocation may have been proposed.
    if (lease.deadline > before) {
      lease.deadline += std::min(pause, kForever - Time(1) - lease.deadline);
    }
  }
}

void Lessor::Promote(Term term, Time extend, Time now) {
  MutexLock lock(state_->mu);
  state_->term = term;
  state_->ran_at = now;
  std::vector<std::pair<Time, LeaseId>> deadlines;
  deadlines.reserve(state_->leases.size());
  for (auto& [id, lease] : state_->leases) {
    const int64_t left = lease.hint_seconds > 0 ? lease.hint_seconds : lease.remaining_seconds;
    const int64_t ttl = left > 0 ? std::min(left, lease.ttl_seconds) : lease.ttl_seconds;
    if (lease.hint_seconds > 0) {
      // The followers have dropped the hint, and this leader may soon fail too.
      state_->checkpoints.Move(LeaseId(id), lease.checkpoint_at, now);
    }
    lease.renewed = false;
    lease.restarted = true;
    Time deadline = After(now + extend, ttl);
    MS_PLANT(kNoExtension, deadline = now + std::chrono::seconds(1));
    deadlines.emplace_back(deadline, LeaseId(id));
  }
  std::sort(deadlines.begin(), deadlines.end());
  Spread(&deadlines, kRestartedExpiriesPerSecond);
  for (const auto& [deadline, id] : deadlines) {
    Lease& lease = *state_->Find(id);
    state_->Arm(id, lease, deadline);
    state_->ScheduleCheckpoint(id, lease, now);
  }
}

void Lessor::Demote() {
  std::map<LeaseId, std::vector<Waiter>> waiters;
  {
    MutexLock lock(state_->mu);
    const bool was_primary = state_->term.has_value();
    if (was_primary) {
      state_->former_term = std::exchange(state_->term, std::nullopt);
    }
    state_->expiries.Clear();
    state_->expired.Clear();
    state_->checkpoints.Clear();
    for (auto& [id, lease] : state_->leases) {
      if (was_primary) {
        lease.former_deadline = std::exchange(lease.deadline, kForever);
      }
      lease.timer_at = lease.checkpoint_at = kForever;
      lease.queued = false;
    }
    waiters.swap(state_->waiters);
    // `waiter_count` is the number of callbacks in `waiters`, so it must be 0 if and only if
    // `waiters` is empty (invariant I4 in lessor.h).
    MS_CHECK(waiters.empty() == (state_->waiter_count == 0));
    state_->waiter_count = 0;
  }
  for (auto& [id, list] : waiters) {
    for (Waiter& waiter : list) {
      waiter();
    }
  }
}

std::vector<TimeLeft> Lessor::FormerDeadlines(Term term, Time now) const {
  std::vector<TimeLeft> out;
  MutexLock lock(state_->mu);
  if (state_->term.has_value() || state_->former_term != term) {
    return out;
  }
  // A slow handover counts as a pause.
  const Time until = std::min(now, state_->ran_at + kExpiryRound);
  for (const auto& [id, lease] : state_->leases) {
    if (lease.former_deadline != kForever) {
      out.push_back({LeaseId(id), std::max(lease.former_deadline - until, Time(0))});
    }
  }
  return out;
}

void Lessor::InheritDeadlines(Term previous, const std::vector<TimeLeft>& leases, Time now) {
  MutexLock lock(state_->mu);
  if (state_->term != Term(previous.value() + 1)) {
    return;
  }
  state_->DiscountPause(now);
  for (const auto& [id, left] : leases) {
    Lease* const lease = state_->Find(id);
    if (lease == nullptr || !lease->restarted || left < Time(0) || left >= lease->deadline - now) {
      continue;
    }
    lease->restarted = false;
    state_->Arm(id, *lease, now + left);
    state_->ScheduleCheckpoint(id, *lease, now);
  }
}

std::optional<Term> Lessor::primary_term() const {
  MutexLock lock(state_->mu);
  return state_->term;
}

void Lessor::QueueExpired(Time now) {
  while (true) {
    MutexLock lock(state_->mu);
    state_->DiscountPause(now);
    for (int i = 0; i < kLeasesPerLock; ++i) {
      const std::optional<LeaseId> id = state_->expiries.Due(now);
      if (!id.has_value()) {
        return;
      }
      Lease& lease = *state_->Find(*id);
      lease.queued = lease.deadline <= now;
      state_->expiries.Move(*id, lease.timer_at, lease.queued ? kForever : lease.deadline);
      if (lease.queued) {
        state_->expired.Move(*id, lease.timer_at, After(lease.deadline, lease.ttl_seconds));
      }
    }
  }
}

std::optional<LeaseId> Lessor::NextExpired(Time now) {
  MutexLock lock(state_->mu);
  const std::optional<LeaseId> id = state_->expired.Due(kForever);
  if (id.has_value()) {
    state_->SetTimer(*id, *state_->Find(*id), now + state_->options.revoke_retry);
  }
  return id;
}

size_t Lessor::expired_count() const {
  MutexLock lock(state_->mu);
  return state_->expired.size();
}

std::vector<Checkpoint> Lessor::DueCheckpoints(Time now, size_t max) {
  std::vector<Checkpoint> out;
  MutexLock lock(state_->mu);
  state_->DiscountPause(now);
  while (out.size() < max) {
    const std::optional<LeaseId> id = state_->checkpoints.Due(now);
    if (!id.has_value()) {
      break;
    }
    Lease& lease = *state_->Find(*id);
    const int64_t left = std::chrono::ceil<std::chrono::seconds>(lease.deadline - now).count();
    if (left > 0 && left < lease.ttl_seconds) {
      out.push_back({*id, left});
      lease.checkpoint_round = state_->checkpoint_rounds_proposed + 1;
    }
    state_->checkpoints.Move(*id, lease.checkpoint_at, kForever);
    state_->ScheduleCheckpoint(*id, lease, now);
  }
  return out;
}

void Lessor::OnCheckpointsProposed() {
  MutexLock lock(state_->mu);
  ++state_->checkpoint_rounds_proposed;
}

RenewResult Lessor::Renew(LeaseId id, Time now, uint64_t cleared_round) {
  using Outcome = RenewResult::Outcome;
  MutexLock lock(state_->mu);
  if (!state_->term.has_value()) {
    return {Outcome::kNotPrimary, 0};
  }
  Lease* lease = state_->Find(id);
  if (lease == nullptr) {
    return {Outcome::kNotFound, 0};
  }
  state_->DiscountPause(now);
  // The caller may have read `now` before another thread found the lease expired at `ran_at`.
  bool has_expired = lease->deadline <= state_->ran_at;
  MS_PLANT(kRenewExpired, has_expired = false);
  if (has_expired) {
    return {Outcome::kExpiredWaiting, 0};
  }
  // A renewal never moves the deadline earlier. The deadline can be more than one TTL away, because
  // a new leader adds a grace period in Promote().
  lease->deadline = std::max(lease->deadline, After(now, lease->ttl_seconds));
  lease->restarted = false;
  lease->renewed = true;
  state_->ScheduleCheckpoint(id, *lease, now);
  // If a checkpoint was proposed or applied for this lease, ask the caller to clear it. Otherwise
  // the next leader would use that outdated TTL and expire the lease too early. Check even if
  // checkpoints are disabled on this member, because an earlier leader may have written one.
  if (lease->remaining_seconds > 0 || lease->checkpoint_round > cleared_round) {
    return {Outcome::kClearCheckpoint, 0, state_->checkpoint_rounds_proposed};
  }
  lease->checkpoint_round = 0;
  state_->renewed_total.Add();
  return {Outcome::kRenewed, lease->ttl_seconds};
}

bool Lessor::WaitSettled(LeaseId id, absl::AnyInvocable<void()> done) {
  {
    MutexLock lock(state_->mu);
    if (state_->term.has_value() && state_->Find(id) != nullptr) {
      if (state_->waiter_count >= state_->options.renew_waiters_max) {
        return false;
      }
      state_->waiters[id].push_back(std::move(done));
      ++state_->waiter_count;
      return true;
    }
  }
  done();
  return true;
}

}  // namespace mainstay::lease
