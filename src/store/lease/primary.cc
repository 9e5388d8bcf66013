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
  expiries.Move(id, lease.timer_at, deadline);
}

void Lessor::State::ScheduleCheckpoint(LeaseId id, Lease& lease, Time now) {
  MS_CHECK(term.has_value());  // Only the leader tracks lease deadlines (invariant I3 in lessor.h).
  if (!options.checkpoints) {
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
    const int64_t ttl = lease.remaining_seconds > 0
                            ? std::min(lease.remaining_seconds, lease.ttl_seconds)
                            : lease.ttl_seconds;
    lease.restarted = true;
    deadlines.emplace_back(
        MS_FAULT(kNoExtension) ? now + std::chrono::seconds(1) : After(now + extend, ttl),
        LeaseId(id));
  }
  std::sort(deadlines.begin(), deadlines.end());
  // Spread out the deadlines, because a new leader restarts all TTLs at once and many leases could
  // expire together. Let these leases expire at no more than 3/4 of the revocation rate limit. The
  // remaining quarter is left for leases that are granted later.
  Spread(&deadlines,
         static_cast<size_t>(std::max(1, state_->options.revokes_per_second_max * 3 / 4)));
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
    state_->checkpoints.Clear();
    for (auto& [id, lease] : state_->leases) {
      if (was_primary) {
        lease.former_deadline = std::exchange(lease.deadline, kForever);
      }
      lease.timer_at = lease.checkpoint_at = kForever;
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

size_t Lessor::expired_batch_max() const {
  return static_cast<size_t>(std::max(1, state_->options.revokes_per_second_max / 2));
}

std::vector<LeaseId> Lessor::ExpiredLeases(Time now, size_t max) {
  std::vector<LeaseId> out;
  while (out.size() < max) {
    MutexLock lock(state_->mu);
    if (!state_->term.has_value()) {
      return {};
    }
    state_->DiscountPause(now);
    for (int i = 0; i < kLeasesPerLock && out.size() < max; ++i) {
      const std::optional<LeaseId> id = state_->expiries.Due(now);
      if (!id.has_value()) {
        return out;
      }
      Lease& lease = *state_->Find(*id);
      const bool expired = lease.deadline <= now;
      if (expired) {
        out.push_back(*id);
      }
      // An expired lease is returned again if the proposal to revoke it is lost.
      state_->expiries.Move(*id, lease.timer_at,
                            expired ? now + state_->options.revoke_retry : lease.deadline);
    }
  }
  return out;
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
  if (lease->deadline <= now && !MS_FAULT(kRenewExpired)) {
    return {Outcome::kExpiredWaiting, 0};
  }
  // A renewal never moves the deadline earlier. The deadline can be more than one TTL away, because
  // a new leader adds a grace period in Promote().
  lease->deadline = std::max(lease->deadline, After(now, lease->ttl_seconds));
  lease->restarted = false;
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
