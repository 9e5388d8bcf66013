#include "member/control/placement.h"

#include <algorithm>
#include <chrono>
#include <tuple>

#include "base/common/check.h"

namespace mainstay::member {
namespace {

using enum LeaderChangeCause;

// A stall is the leader's own problem if it has lasted this many times a follower's delay.
constexpr int kStallFactor = 4;
// A WAL write is slow if its sync takes at least kSlowSyncMin, and kSlowerBy times as long as the
// followers need to commit it. This needs no absolute idea of a good disk.
constexpr std::chrono::milliseconds kSlowSyncMin{50};
constexpr int kSlowerBy = 4;
// A disk is slow after this many consecutive slow writes that span at least kSlowDiskSpan. A single
// stall is not worth a leader change.
constexpr int kSlowWritesMin = 4;
constexpr std::chrono::seconds kSlowDiskSpan{1};
// A successor of a full leader needs this many disk units to spare, or it would soon be full too.
constexpr int64_t kSuccessorUnitsMin = 16;
// A pause starts anew after a quiet time of this many times its length.
constexpr int kQuietPauses = 4;

// These times are in election timeouts.
// A former leader probably has the longest log, and would otherwise win again.
constexpr int kCampaignLateFor = 5;
// For this long after a fault, a member does not get leadership back for its location.
constexpr int kFaultyFor = 600;
// A fault can begin this long before the readings show it. Loss shows only in repeated delays.
constexpr int kStallUnnoticed = 1, kLossUnnoticed = 10;
// A stall holds up clients, so the pause between its handovers is short. The other causes only
// make the cluster slower.
constexpr int kStallPauseMin = 5, kStallPauseMax = 60, kSpacePause = 10;
constexpr int kPlacementPauseMin = 60, kPlacementPauseMax = 3600;

bool HoldsUpClients(LeaderChangeCause cause) {
  return cause == kDiskStalled || cause == kApplyStalled || cause == kCannotCommit ||
         cause == kLossy;
}

// ---- Comparisons of members

// Returns true if `a` is known to be clearly farther from a quorum than `b`. The added tenth of a
// heartbeat interval covers the jitter of a local network.
bool IsFarther(const Readings& r, const Fitness& a, const Fitness& b) {
  return a.round_trip && b.round_trip && *a.round_trip > 2 * *b.round_trip + r.heartbeat / 10;
}

bool Responds(const Readings& r, const PeerReading& peer) {
  return peer.voter && peer.silence <= r.election_timeout;
}

// A follower that lags would not catch up before Raft abandons a transfer.
bool Lags(const Readings& r, const PeerReading& peer) {
  return peer.needs_snapshot || peer.lag > r.election_timeout / 2;
}

bool IsReady(const Readings& r, const PeerReading& peer) {
  return Responds(r, peer) && !Lags(r, peer) && !peer.fitness().unfit;
}

// Returns true if another follower is clearly better placed than a member with `fitness`.
bool HasBetterRival(const Readings& r, const Fitness& fitness) {
  return std::ranges::any_of(r.peers, [&](const PeerReading& rival) {
    const Fitness its = rival.fitness();
    const bool follows =
        rival.voter && rival.latest.recent && rival.active_since != kNever && rival.id != r.leader;
    return follows && !its.unfit && its.clean_quorum && !IsSlow(r, its.delay) &&
           (!fitness.clean_quorum || IsSlow(r, fitness.delay) || IsFarther(r, fitness, its));
  });
}

// Returns the best of the voters for which `eligible` returns true, or 0.
template <class Predicate>
MemberId BestOf(const Readings& r, Predicate eligible) {
  const auto rank = [&r](const PeerReading& peer) {
    const Fitness its = peer.fitness();
    return std::tuple(its.unfit, Lags(r, peer), HasBetterRival(r, its), its.recently_faulty,
                      its.relayed, ~peer.match.value(), peer.active_since);
  };
  const PeerReading* best = nullptr;
  for (const PeerReading& peer : r.peers) {
    if (peer.voter && eligible(peer) && (best == nullptr || rank(peer) < rank(*best))) {
      best = &peer;
    }
  }
  return best != nullptr ? best->id : MemberId(0);
}

// Returns true if the followers can probably elect a leader without this member.
bool OthersHaveQuorum(const Readings& r) {
  size_t responding = 0;
  return std::ranges::any_of(r.peers, [&](const PeerReading& peer) {
    return Responds(r, peer) &&
           (peer.fitness().quorum_without_leader || ++responding >= r.quorum());
  });
}

// ---- The rules. Each function returns the member that should take over, or 0.

MemberId ForStall(const Readings& r, Span stall) {
  return BestOf(r, [&](const PeerReading& peer) {
    return stall > kStallFactor * peer.fitness().delay && IsReady(r, peer);
  });
}

// A new leader waits, so that members whose disks fill together do not pass leadership around.
MemberId ForFullDisk(const Readings& r) {
  if (!r.disk_exhausted || r.led_for < 2 * r.election_timeout) {
    return {};
  }
  MemberId roomiest;
  int64_t limit = r.store_bytes + kSuccessorUnitsMin * r.disk_unit;
  for (const PeerReading& peer : r.peers) {
    if (peer.voter && !peer.needs_snapshot && peer.latest.recent &&
        peer.latest.report->space.current_disk_limit > limit) {
      roomiest = peer.id;
      limit = peer.latest.report->space.current_disk_limit;
    }
  }
  return roomiest;
}

// Applies if a quorum of followers could commit, but the leader's entries do not reach them.
MemberId ForUndeliveredEntries(const Readings& r) {
  const Span stall = std::min(r.commit_still, r.led_for);
  if (stall < r.election_timeout || r.congested() || !OthersHaveQuorum(r)) {
    return {};
  }
  // Returns true if `peer` lacks entries and has no reason of its own for that. An etcd member does
  // not say whether it has one, or whether a large entry is still arriving.
  const auto awaits_entries = [&](const PeerReading& peer) {
    const Fitness its = peer.fitness();
    const Span delay = std::max(its.delay, its.clean_quorum ? Span(0) : r.election_timeout);
    return peer.latest.report && peer.match <= r.commit && peer.match_still >= r.election_timeout &&
           !its.unfit && !peer.needs_snapshot && stall > kStallFactor * delay;
  };
  size_t able = 0;
  bool witnessed = false;
  for (const PeerReading& peer : r.peers) {
    able += peer.voter && (awaits_entries(peer) || peer.match > r.commit) ? 1 : 0;
    witnessed |= Responds(r, peer) && awaits_entries(peer);
  }
  return BestOf(r, [&](const PeerReading& peer) {
    return witnessed && able >= r.quorum() && Responds(r, peer) && !peer.fitness().unfit;
  });
}

// Returns true if a follower waits for a snapshot that this member cannot deliver. A snapshot takes
// no detour, and its sender opens the connection.
bool HasUndeliveredSnapshot(const Readings& r) {
  return std::ranges::any_of(r.peers, [&r](const PeerReading& peer) {
    const bool out_of_reach = peer.path.via != MemberId(0) || !peer.path.dialed;
    return Responds(r, peer) && peer.needs_snapshot && out_of_reach;
  });
}

// Applies if nothing commits without that follower. Any member that might reach it is worth a try.
MemberId ForSnapshotThatCommitsAwait(const Readings& r) {
  const bool applies = r.commit_still > Span(0) && HasUndeliveredSnapshot(r);
  return BestOf(r, [&](const PeerReading& peer) {
    return applies && IsReady(r, peer) && !peer.fitness().relayed;
  });
}

// Applies even if the cluster works without that follower, so the successor must be known to reach
// it. If a firewall closed C's port to everyone, A and B would otherwise take turns forever.
MemberId ForUndeliveredSnapshot(const Readings& r) {
  const bool applies = HasUndeliveredSnapshot(r);
  return BestOf(r, [&](const PeerReading& peer) {
    const Fitness its = peer.fitness();
    const bool can_deliver = peer.latest.recent && its.dials_all && !its.relayed;
    return applies && can_deliver && IsReady(r, peer);
  });
}

// Never applies if all disks are slow, or if the quorum needs this member. The followers would then
// commit no sooner than this member syncs.
MemberId ForSlowDisk(PlacementState& state, const Readings& r) {
  if (!r.wal_write) {
    return {};
  }
  const Span sync = r.wal_write->own_sync;
  if (sync < kSlowSyncMin || sync < kSlowerBy * r.wal_write->commit) {
    state.slow_writes = 0;
  } else if (state.slow_writes++ == 0) {
    state.slow_since = r.time - sync;
  }
  const bool slow =
      state.slow_writes >= kSlowWritesMin && r.time - state.slow_since >= kSlowDiskSpan;
  return BestOf(r, [&](const PeerReading& peer) { return slow && IsReady(r, peer); });
}

// An operator who chose this leader has accepted the conditions of that time. That applies to this
// rule and to the next two. `writes_wait` is true if an entry has long been uncommitted.
MemberId ForLoss(const PlacementState& state,
                 const Readings& r,
                 const LinkRating& links,
                 bool writes_wait) {
  const bool accepted = state.chosen_term == r.term && !state.chosen_with.clean_quorum;
  const bool hurts = links.quorum_lossy || (links.quorum_unsteady && writes_wait);
  // A slow member cannot judge its links, and makes the links of the others look bad.
  return BestOf(r, [&](const PeerReading& peer) {
    return hurts && !accepted && !IsSlow(r, state.fitness.delay) && IsReady(r, peer) &&
           peer.fitness().clean_quorum && !IsSlow(r, peer.fitness().delay);
  });
}

bool IsWellPlaced(const Readings& r, const PeerReading& peer) {
  const Fitness its = peer.fitness();
  return IsReady(r, peer) && its.clean_quorum && !its.recently_faulty && !its.relayed &&
         !IsSlow(r, its.delay);
}

MemberId ForDistance(const PlacementState& state, const Readings& r) {
  const Fitness& own = state.fitness;
  const bool accepted = state.chosen_term == r.term && !IsFarther(r, own, state.chosen_with);
  // A member that is short of processor time also measures long round trips.
  return BestOf(r, [&](const PeerReading& peer) {
    return !accepted && !IsSlow(r, own.delay) && IsWellPlaced(r, peer) &&
           IsFarther(r, own, peer.fitness());
  });
}

MemberId ForRelay(const PlacementState& state, const Readings& r) {
  const Fitness& own = state.fitness;
  const bool accepted = state.chosen_term == r.term && state.chosen_with.relayed;
  return BestOf(r, [&](const PeerReading& peer) {
    return own.relayed && !accepted && IsWellPlaced(r, peer) && !IsFarther(r, peer.fitness(), own);
  });
}

// Applies the rules, and returns the handover of the first one that is due.
std::optional<Handover> DueHandover(PlacementState& state,
                                    const Readings& r,
                                    const HealthVerdict& health,
                                    const LinkRating& links) {
  struct Rule {
    Handover handover;  // Its successor is 0 unless the rule holds.
    Span patience;      // For how long the rule must hold.
    Backoff* pause;
  };
  const Span tick = r.heartbeat;
  const Span timeout = r.election_timeout;
  const Span wal_stall = WalStall(r, health);
  // A member with a stalled WAL cannot even vote, so it stays unless the others need no vote of it.
  const MemberId for_wal = OthersHaveQuorum(r) ? ForStall(r, wal_stall) : MemberId(0);
  const MemberId for_apply = wal_stall == Span(0) ? ForStall(r, ApplyStall(health)) : MemberId(0);
  const bool writes_wait = std::min(r.commit_age, r.led_for) >= timeout;
  // Loss on the followers' quiet links takes long to show. Wait for that, unless writes are stuck.
  const bool hurries = writes_wait && OthersHaveQuorum(r);
  const std::array<Rule, PlacementState::kRules> rules{{
      {{kDiskStalled, for_wal}, tick, &state.stall_pause},
      {{kFullDisk, ForFullDisk(r)}, tick, &state.space_pause},
      {{kApplyStalled, for_apply}, 3 * tick, &state.stall_pause},
      {{kCannotCommit, ForUndeliveredEntries(r), /*abdicates=*/true},
       timeout / 2,
       &state.stall_pause},
      {{kCannotSendSnapshot, ForSnapshotThatCommitsAwait(r)}, timeout, &state.stall_pause},
      {{kCannotSendSnapshot, ForUndeliveredSnapshot(r)}, 10 * timeout, &state.stall_pause},
      {{kSlowDisk, ForSlowDisk(state, r)}, tick, &state.placement_pause},
      {{kLossy, ForLoss(state, r, links, writes_wait), /*abdicates=*/hurries},
       hurries ? tick : 10 * timeout,
       &state.placement_pause},
      {{kDistant, ForDistance(state, r)}, 3 * timeout, &state.placement_pause},
      {{kRelayed, ForRelay(state, r)}, 10 * timeout, &state.placement_pause},
  }};
  for (size_t i = 0; i < rules.size(); ++i) {
    const Rule& rule = rules[i];
    Span& held_for = state.rule_held_for[i];
    held_for = rule.handover.successor == MemberId(0) ? Span(0) : held_for + tick;
    if (held_for >= std::max(rule.patience, tick) && !rule.pause->Paused(r.time)) {
      rule.pause->Failed(r.time);  // Starts the pause.
      Handover handover = rule.handover;
      if (HoldsUpClients(handover.cause)) {
        handover.held_up = (handover.cause == kLossy ? kLossUnnoticed : kStallUnnoticed) * timeout +
                           std::max({held_for, wal_stall, ApplyStall(health), r.commit_still});
      }
      return handover;
    }
  }
  return std::nullopt;
}

// Updates the state that every member keeps, whatever its role.
void Remember(PlacementState& state, const Readings& r, const Fitness& fitness) {
  MS_CHECK(r.time > state.time);
  state.time = r.time;
  state.fitness = fitness;
  state.fitness.recently_faulty = r.time < state.faulty_until;
  // The operator's consent to a condition ends when the condition does.
  Fitness& chosen = state.chosen_with;
  chosen.clean_quorum |= fitness.clean_quorum;
  chosen.relayed &= fitness.relayed;
  if (!chosen.round_trip || IsFarther(r, chosen, fitness)) {
    chosen.round_trip = fitness.round_trip;
  }
  for (Backoff* pause : {&state.stall_pause, &state.placement_pause}) {
    if (!pause->Paused(r.time - kQuietPauses * pause->pause())) {
      pause->Reset();
    }
  }
  if (r.led_for == r.heartbeat) {  // A new leadership has begun.
    state.rule_held_for = {};
    state.slow_writes = 0;
  }
}

}  // namespace

PlacementState::PlacementState(Span election_timeout)
    : timeout(election_timeout),
      stall_pause(kStallPauseMin * timeout, kStallPauseMax * timeout),
      space_pause(kSpacePause * timeout, kSpacePause * timeout),
      placement_pause(kPlacementPauseMin * timeout, kPlacementPauseMax * timeout) {}

void PlacementState::OnToldToLead(LeaderChangeCause cause, Term term) {
  if (cause == kRequested || cause == kUnknown) {  // etcd names no cause.
    chosen_term = term.Next();
    chosen_with = fitness;
  } else if (cause == kLossy || cause == kDistant) {
    // If the load of leading causes the symptom, leadership must not go round in circles.
    placement_pause.Failed(time);
  } else if (cause == kCannotCommit || cause == kCannotSendSnapshot) {
    stall_pause.Failed(time);
  }
}

void PlacementState::OnLeaving(LeaderChangeCause cause) {
  leaving = cause;
  leaving_since = time;
}

void PlacementState::OnSteppedDown(LeaderChangeCause cause) {
  campaign_late_until = time + kCampaignLateFor * timeout;
  if (!HoldsUpClients(leaving)) {
    OnLeaving(cause);
  }
}

Placement PlaceLeader(PlacementState& state,
                      const Readings& r,
                      const HealthVerdict& health,
                      const LinkRating& links,
                      const Fitness& fitness) {
  Remember(state, r, fitness);
  const bool has_just_left = r.time < state.campaign_late_until;
  Placement out{.repeats_abdication = has_just_left};
  if (has_just_left && HoldsUpClients(state.leaving)) {
    out.campaign_delay = r.election_timeout;
  } else if (has_just_left || fitness.unfit || HasBetterRival(r, fitness)) {
    out.campaign_delay = r.election_timeout / 2;
  }
  if (r.led_for == Span(0)) {
    return out;
  }
  if (r.transferee != MemberId(0)) {
    // The fault that is the cause of the transfer may also keep the transfer from finishing.
    out.cuts_transfer_short = HoldsUpClients(state.leaving) && OthersHaveQuorum(r) &&
                              r.time - state.leaving_since >= r.election_timeout / 2;
    return out;
  }
  state.leaving = kUnknown;
  out.handover = DueHandover(state, r, health, links);
  if (out.handover) {
    const auto successor = std::ranges::find(r.peers, out.handover->successor, &PeerReading::id);
    MS_CHECK(successor != r.peers.end() && successor->voter);
    state.campaign_late_until = r.time + kCampaignLateFor * r.election_timeout;
    if (const LeaderChangeCause cause = out.handover->cause;
        cause != kFullDisk && cause != kDistant && cause != kRelayed) {
      state.faulty_until = r.time + kFaultyFor * r.election_timeout;
    }
  }
  return out;
}

MemberId BestSuccessor(const Readings& r) {
  return BestOf(r, [](const PeerReading& peer) {
    return peer.recently_active && peer.active_since != kNever;
  });
}

}  // namespace mainstay::member
