// placement.h explains the idea and the invariants. In the examples, A is the leader, and B and C
// are its followers.
#include "member/control/placement.h"

#include <algorithm>
#include <chrono>
#include <tuple>

#include "base/common/check.h"

namespace mainstay::member {
namespace {

using enum LeaderChangeCause;

// A stall is the leader's own problem if it has lasted this many times a follower's delay. A large
// delete holds up all members, but not for exactly the same time, and must not move the leader.
constexpr int kStallFactor = 4;
// A WAL write is slow if its sync takes at least kSlowSyncMin, and kSlowerBy times as long as the
// followers need to commit it. With a fixed threshold alone, leadership would keep moving if all
// disks were slow. With the ratio alone, it would move for a gain of a few milliseconds.
constexpr std::chrono::milliseconds kSlowSyncMin{50};
constexpr int kSlowerBy = 4;
// A disk is slow after this many consecutive slow writes that span at least kSlowDiskSpan. A single
// slow sync is not worth a leader change.
constexpr int kSlowWritesMin = 4;
constexpr std::chrono::seconds kSlowDiskSpan{1};
// A successor of a full leader needs this many disk units to spare, or it would soon be full too.
constexpr int64_t kSuccessorUnitsMin = 16;
// Pauses double with each handover. They return to their minimum after a time without handovers of
// this many times their length, so that an old fault does not delay the response to a new one.
constexpr int kQuietPauses = 4;

// These times are in election timeouts.
// A former leader campaigns late for this long, which covers the election of its successor. It
// probably has the longest log, and would otherwise win again.
constexpr int kCampaignLateFor = 5;
// For this long after a fault, a member does not get leadership back merely because it is nearer or
// needs no relay. Let A be the nearest member, and hand over to B because its disk is slow. Only a
// leader measures that, so A then looks flawless, and B would hand back at once.
constexpr int kFaultyFor = 600;
// A fault can begin this long before the readings show it. Loss shows only in repeated delays.
// Lease renewals may have failed in that time too, so it counts toward Handover::held_up.
constexpr int kStallUnnoticed = 1, kLossUnnoticed = 10;
// The pauses trade the time for which a bad leader stays against the number of useless elections.
// A stall holds up clients, so its pause is short. Distance, a relay, a slow disk and loss mostly
// make the cluster slower, so theirs is long.
constexpr int kStallPauseMin = 5, kStallPauseMax = 60, kSpacePause = 10;
constexpr int kPlacementPauseMin = 60, kPlacementPauseMax = 3600;

// Returns true if `cause` can keep requests from completing, including lease renewals. A handover
// for such a cause is urgent.
bool HoldsUpClients(LeaderChangeCause cause) {
  const bool is_stall = cause == kDiskStalled || cause == kApplyStalled || cause == kCannotCommit;
  return is_stall || cause == kLossy;
}

// ---- Comparisons of members

// Returns true if `a` is known to be clearly farther from a quorum than `b`. The factor of two
// keeps members at similar distances from taking turns. The added tenth of a heartbeat interval
// covers the jitter of a local network, where one tiny round trip is easily twice another.
bool IsFarther(const Readings& r, const Fitness& a, const Fitness& b) {
  return a.round_trip && b.round_trip && *a.round_trip > 2 * *b.round_trip + r.heartbeat / 10;
}

// Returns true if `peer` is a voter that has recently responded to a heartbeat. One that has been
// silent for an election timeout may be down, and a transfer to it would only block writes.
bool Responds(const Readings& r, const PeerReading& peer) {
  return peer.voter && peer.silence <= r.election_timeout;
}

// Raft abandons a transfer after one election timeout, and takes no writes until then. A follower
// that needs a snapshot, or half that time for one entry, would probably not catch up so soon.
bool Lags(const Readings& r, const PeerReading& peer) {
  return peer.needs_snapshot || peer.lag > r.election_timeout / 2;
}

// Returns true if a transfer to `peer` would finish, and would not make an unfit member the leader.
bool CanTakeOver(const Readings& r, const PeerReading& peer) {
  return Responds(r, peer) && !Lags(r, peer) && !peer.fitness().unfit;
}

// Returns true if a member with `fitness` has a clean quorum and is not slow. Its "delay" is its
// longest recent wait for its WAL, applier, watches or processor. It is "slow" if that exceeds two
// heartbeat intervals, which is more than the noise of the measurement.
bool IsCleanAndFast(const Readings& r, const Fitness& fitness) {
  return fitness.clean_quorum && !IsSlow(r, fitness.delay);
}

// Returns true if some follower would clearly lead better than a member with `fitness`. It uses
// only the reports, so that a follower can call it too. The leader does not count, because the
// result matters only when the leader is being replaced.
bool HasBetterFollower(const Readings& r, const Fitness& fitness) {
  return std::ranges::any_of(r.peers, [&](const PeerReading& peer) {
    const Fitness its = peer.fitness();
    // The last report of a member that has died must not keep the others from campaigning on time.
    const bool is_up = peer.latest.recent && peer.active_since != kNever;
    const bool is_follower = peer.voter && is_up && peer.id != r.leader;
    const bool is_better =
        IsCleanAndFast(r, its) && (!IsCleanAndFast(r, fitness) || IsFarther(r, fitness, its));
    return is_follower && !its.unfit && is_better;
  });
}

// Returns the best of the voters for which `eligible` returns true, or 0.
template <class Predicate>
MemberId BestOf(const Readings& r, Predicate eligible) {
  // The lowest rank wins. What would make the handover fail or be useless comes first: the follower
  // is unfit, lags, would soon hand over to a better one, or may still have an earlier fault. A
  // relay only makes the new leader slower, and comes next. Ties go to the longest log, which has
  // the least to catch up, and then to the oldest connection, which is etcd's only criterion.
  const auto rank = [&r](const PeerReading& peer) {
    const Fitness its = peer.fitness();
    return std::tuple(its.unfit, Lags(r, peer), HasBetterFollower(r, its), its.recently_faulty,
                      its.relayed, ~peer.match.value(), peer.active_since);
  };
  const PeerReading* best = nullptr;
  for (const PeerReading& peer : r.peers) {
    if (!peer.voter || !eligible(peer)) {
      continue;
    }
    if (best == nullptr || rank(peer) < rank(*best)) {
      best = &peer;
    }
  }
  return best != nullptr ? best->id : MemberId(0);
}

// Returns true if the followers can probably elect a leader without this member. One follower that
// reports so is enough, because it may reach voters that this member does not. etcd members report
// nothing, so a quorum of followers that respond is enough too.
bool OthersHaveQuorum(const Readings& r) {
  size_t responding = 0;
  for (const PeerReading& peer : r.peers) {
    if (!Responds(r, peer)) {
      continue;
    }
    if (peer.fitness().quorum_without_leader) {
      return true;
    }
    ++responding;
  }
  return responding >= r.quorum();
}

// ---- The rules. Each function returns the member that should take over, or 0.

// Applies if this member has been stalled for `stall`, and a follower has had no similar delay.
MemberId ForStall(const Readings& r, Span stall) {
  return BestOf(r, [&](const PeerReading& peer) {
    return stall > kStallFactor * peer.fitness().delay && CanTakeOver(r, peer);
  });
}

// Applies if this member's disk is full, and chooses the follower with the most space.
MemberId ForFullDisk(const Readings& r) {
  // A new leader waits, so that members whose disks fill together do not pass leadership around.
  // Two election timeouts are a round choice. A longer wait would hold up the writes for longer.
  if (!r.disk_exhausted || r.led_for < 2 * r.election_timeout) {
    return {};
  }
  MemberId successor;
  int64_t limit = r.store_bytes + kSuccessorUnitsMin * r.disk_unit;
  for (const PeerReading& peer : r.peers) {
    // An old report may show space that has been used since, or come from a member that is down. If
    // C has given up its store to make room for a snapshot, it reports the most space but cannot
    // lead. A would try again after each pause, and each attempt would hold up writes for an
    // election timeout. A follower that is out of space itself reports the limit 0, so it is never
    // chosen.
    const bool eligible = peer.voter && !peer.needs_snapshot && peer.latest.recent;
    if (eligible && peer.latest.report->space.current_disk_limit > limit) {
      successor = peer.id;
      limit = peer.latest.report->space.current_disk_limit;
    }
  }
  return successor;
}

// Returns true if `peer` lacks the entries that have waited for `stall`, and has no reason of its
// own for that. The leader or its links are then to blame.
bool LeaderFailsToDeliver(const Readings& r, const PeerReading& peer, Span stall) {
  // An etcd member does not say whether it has such a reason, or whether a large entry is still
  // arriving.
  if (!peer.latest.report) {
    return false;
  }
  const Fitness its = peer.fitness();
  // The follower has none of the uncommitted entries, and has made no progress for a timeout. One
  // that still makes progress is merely slow, and would be just as slow under another leader.
  const bool gets_no_entries = peer.match <= r.commit && peer.match_still >= r.election_timeout;
  // Without a clean quorum, the follower's own links may be at fault. That counts like a delay of
  // an election timeout, so the leader waits longer before it takes the blame.
  const Span delay = std::max(its.delay, its.clean_quorum ? Span(0) : r.election_timeout);
  const bool has_own_reason = its.unfit || peer.needs_snapshot || stall <= kStallFactor * delay;
  return gets_no_entries && !has_own_reason;
}

// Applies if a quorum of followers could commit, but the leader's entries do not reach them. Let
// A's network drop large packets, as with a wrong MTU. Its heartbeats arrive, so B and C never
// campaign. Its entries do not, so no write commits.
MemberId ForUndeliveredEntries(const Readings& r) {
  // A new leader is not to blame for the time before its election.
  const Span stall = std::min(r.commit_still, r.led_for);
  // During congestion, the entries are probably still arriving. A new leader would send them again.
  // Less than an election timeout may be an ordinary slow commit. And this rule abdicates, which
  // would leave no leader at all if the others cannot elect one.
  if (stall < r.election_timeout || r.congested() || !OthersHaveQuorum(r)) {
    return {};
  }
  size_t could_commit = 0;  // The followers that have the entries, or would take them.
  bool only_heartbeats_arrive = false;
  for (const PeerReading& peer : r.peers) {
    const bool undelivered = LeaderFailsToDeliver(r, peer, stall);
    could_commit += peer.voter && (undelivered || peer.match > r.commit) ? 1 : 0;
    only_heartbeats_arrive |= undelivered && Responds(r, peer);
  }
  // Followers that get no heartbeats either may simply be down, which is no evidence against the
  // leader. And if too few followers would take entries, no other leader could commit either.
  if (!only_heartbeats_arrive || could_commit < r.quorum()) {
    return {};
  }
  // The successor may lag. This leader could not bring it up to date anyway, and so abdicates.
  return BestOf(
      r, [&](const PeerReading& peer) { return Responds(r, peer) && !peer.fitness().unfit; });
}

// Returns true if a follower waits for a snapshot that this member cannot deliver. No relay carries
// snapshots, and the sender opens the connection. So if the link from A to C is broken, C responds
// to heartbeats through B, but stays behind for as long as A leads.
bool HasUndeliveredSnapshot(const Readings& r) {
  return std::ranges::any_of(r.peers, [&r](const PeerReading& peer) {
    const bool out_of_reach = peer.path.via != MemberId(0) || !peer.path.dialed;
    return Responds(r, peer) && peer.needs_snapshot && out_of_reach;
  });
}

// Applies if nothing commits without that follower. The cluster has nothing to lose then, so any
// member that might reach the follower is worth a try. One that needs a relay itself probably
// cannot reach it either.
MemberId ForSnapshotThatCommitsAwait(const Readings& r) {
  const bool applies = r.commit_still > Span(0) && HasUndeliveredSnapshot(r);
  return BestOf(r, [&](const PeerReading& peer) {
    return applies && CanTakeOver(r, peer) && !peer.fitness().relayed;
  });
}

// Applies even if the cluster works without that follower, so the successor must be known to reach
// it. If a firewall closed C's port to everyone, A and B would otherwise take turns forever.
MemberId ForUndeliveredSnapshot(const Readings& r) {
  const bool applies = HasUndeliveredSnapshot(r);
  return BestOf(r, [&](const PeerReading& peer) {
    const Fitness its = peer.fitness();
    const bool can_deliver = peer.latest.recent && its.dials_all && !its.relayed;
    return applies && can_deliver && CanTakeOver(r, peer);
  });
}

// Applies if the followers repeatedly commit entries long before this member has synced them. That
// never happens if all disks are slow, or if the quorum needs this member. In both cases, another
// leader would be no faster.
MemberId ForSlowDisk(PlacementState& state, const Readings& r) {
  // A tick in which no WAL write has ended says nothing about the disk, so it keeps the count.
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
  return BestOf(r, [&](const PeerReading& peer) { return slow && CanTakeOver(r, peer); });
}

// The next three rules respect an operator's choice. Someone who runs `move-leader` to the distant
// member A has accepted its links as they were at that time, and A must not hand back seconds
// later.

// Applies if this member's quorum loses packets, and a follower's does not. `writes_wait` is true
// if an entry has long been uncommitted. `quorum_lossy` means that every quorum needs a lossy link,
// and `quorum_unsteady` that it needs a lossy or an unsteady one.
MemberId ForLoss(const PlacementState& state,
                 const Readings& r,
                 const LinkRating& links,
                 bool writes_wait) {
  const bool operator_accepted = state.chosen_term == r.term && !state.chosen_with.clean_quorum;
  // Single late messages occur on any network, so they count only while writes wait.
  const bool has_loss = links.quorum_lossy || (links.quorum_unsteady && writes_wait);
  // A slow member makes messages late by itself. If A is slow, it cannot judge its links. If B is
  // slow, it makes A's link look bad.
  if (!has_loss || operator_accepted || IsSlow(r, state.fitness.delay)) {
    return {};
  }
  return BestOf(r, [&](const PeerReading& peer) {
    return CanTakeOver(r, peer) && IsCleanAndFast(r, peer.fitness());
  });
}

// Distance and a relay only add latency. A handover for them must not trade that for another
// problem, or the successor would soon hand over again.
bool CanTakeOverWithoutDrawback(const Readings& r, const PeerReading& peer) {
  const Fitness its = peer.fitness();
  const bool has_drawback = !IsCleanAndFast(r, its) || its.recently_faulty || its.relayed;
  return CanTakeOver(r, peer) && !has_drawback;
}

// Applies if a follower is much nearer to a quorum. Every write waits for that round trip.
MemberId ForDistance(const PlacementState& state, const Readings& r) {
  const Fitness& own = state.fitness;
  const bool operator_accepted =
      state.chosen_term == r.term && !IsFarther(r, own, state.chosen_with);
  // A member that is short of processor time also measures long round trips.
  if (operator_accepted || IsSlow(r, own.delay)) {
    return {};
  }
  return BestOf(r, [&](const PeerReading& peer) {
    return CanTakeOverWithoutDrawback(r, peer) && IsFarther(r, own, peer.fitness());
  });
}

// Applies if this member needs a relay, and a follower needs none. That follower must not be much
// farther from a quorum. It would lead more slowly, although a quorum may not need the relay at
// all.
MemberId ForRelay(const PlacementState& state, const Readings& r) {
  const Fitness& own = state.fitness;
  const bool operator_accepted = state.chosen_term == r.term && state.chosen_with.relayed;
  if (!own.relayed || operator_accepted) {
    return {};
  }
  return BestOf(r, [&](const PeerReading& peer) {
    return CanTakeOverWithoutDrawback(r, peer) && !IsFarther(r, peer.fitness(), own);
  });
}

// Applies the rules, and returns the handover of the first one that is due.
std::optional<Handover> DueHandover(PlacementState& state,
                                    const Readings& r,
                                    const HealthVerdict& health,
                                    const LinkRating& links) {
  MS_CHECK(r.led_for > Span(0) && r.transferee == MemberId(0));  // I1
  struct Rule {
    Handover handover;  // Its successor is 0 unless the rule holds.
    Span duration_min;  // For how long the rule must hold.
    Backoff* pause;
  };
  const Span tick = r.heartbeat;
  const Span timeout = r.election_timeout;
  const Span wal_stall = WalStall(r, health);
  // A member with a stalled WAL cannot even vote. If C is down and A left, B could not be elected,
  // and the reads that A still serves would end too.
  const MemberId for_wal = OthersHaveQuorum(r) ? ForStall(r, wal_stall) : MemberId(0);
  // A hung disk can stall the applier as well as the WAL. That must not bypass the check above.
  const MemberId for_apply = wal_stall == Span(0) ? ForStall(r, ApplyStall(health)) : MemberId(0);
  // A new leader inherits uncommitted entries, and is not to blame for their earlier wait.
  const bool writes_wait = std::min(r.commit_age, r.led_for) >= timeout;
  // Loss takes long to show on the quiet link between B and C, so they may only seem better. The
  // leader normally waits for that. If writes are stuck, it leaves at once, and abdicates because
  // the entries that a transfer needs are stuck too.
  const bool loss_is_urgent = writes_wait && OthersHaveQuorum(r);
  // The most serious cause comes first. The minimum durations trade a quick response against a
  // needless election. They are short where writes have stopped or the rule has its own waiting
  // time, and long where the cluster still works. Within these groups, the values are round
  // choices.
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
      {{kLossy, ForLoss(state, r, links, writes_wait), /*abdicates=*/loss_is_urgent},
       loss_is_urgent ? tick : 10 * timeout,
       &state.placement_pause},
      {{kDistant, ForDistance(state, r)}, 3 * timeout, &state.placement_pause},
      {{kRelayed, ForRelay(state, r)}, 10 * timeout, &state.placement_pause},
  }};
  for (size_t i = 0; i < rules.size(); ++i) {
    const Rule& rule = rules[i];
    Span& held_for = state.rule_held_for[i];
    held_for = rule.handover.successor == MemberId(0) ? Span(0) : held_for + tick;
    // The floor of one tick is defensive: with a duration of 0, a rule would always be due.
    if (held_for >= std::max(rule.duration_min, tick) && !rule.pause->Paused(r.time)) {
      rule.pause->Failed(r.time);  // Starts the pause.
      Handover handover = rule.handover;
      if (HoldsUpClients(handover.cause)) {
        // This estimate errs on the long side. A lease that ends late only delays a failover, but
        // one that ends early takes a lock from a client that has tried to renew it.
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
  MS_CHECK(r.time > state.time);  // Each call counts as one tick toward the rules' durations.
  state.time = r.time;
  state.fitness = fitness;
  state.fitness.recently_faulty = r.time < state.faulty_until;
  // The operator's consent to a condition ends when the condition does. If A was chosen while it
  // needed a relay, and that link heals and breaks again a week later, A hands over as usual.
  // Likewise, the accepted round trip falls when the real one clearly does, and is set as soon as
  // it is known.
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
  if (r.led_for == r.heartbeat) {  // A new leadership must not inherit the evidence of the last.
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
  // etcd names no cause, so any transfer from it may be an operator's choice.
  if (cause == kRequested || cause == kUnknown) {
    // The election that follows is in the next term. The consent must not cover later leaderships.
    chosen_term = term.Next();
    chosen_with = fitness;
  } else if (cause == kLossy || cause == kDistant) {
    // The load of leading may itself cause the symptom. A would then hand over to B, B to C, and C
    // to A, each under its own pause. So the successor starts a pause too.
    placement_pause.Failed(time);
  } else if (cause == kCannotCommit || cause == kCannotSendSnapshot) {
    stall_pause.Failed(time);  // Likewise, the fault may affect whichever member leads.
  }
}

void PlacementState::OnLeaving(LeaderChangeCause cause) {
  leaving = cause;
  leaving_since = time;
}

void PlacementState::OnSteppedDown(LeaderChangeCause cause) {
  campaign_late_until = time + kCampaignLateFor * timeout;
  // An abdication is a step-down too. Its real cause must not be replaced by kLostQuorum.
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
  // A delay lets a better member win the election, which saves a handover right after it. A leader
  // that has just held up clients goes last, even behind the members that delay by half a timeout.
  // Half a timeout is half the range of Raft's randomized timeout. It makes a win unlikely, and
  // costs little if no other member can win.
  if (has_just_left && HoldsUpClients(state.leaving)) {
    out.campaign_delay = r.election_timeout;
  } else if (has_just_left || fitness.unfit || HasBetterFollower(r, fitness)) {
    out.campaign_delay = r.election_timeout / 2;
  }
  MS_CHECK(out.campaign_delay <= r.election_timeout);  // I3
  if (r.led_for == Span(0)) {
    return out;
  }
  if (r.transferee != MemberId(0)) {
    // The fault that is the cause of the transfer may also keep the transfer from finishing. Raft
    // would abandon it after an election timeout, and the faulty leader would stay. So the leader
    // abdicates halfway, provided that the others can replace it.
    out.cuts_transfer_short = HoldsUpClients(state.leaving) && OthersHaveQuorum(r) &&
                              r.time - state.leaving_since >= r.election_timeout / 2;
    return out;
  }
  state.leaving = kUnknown;  // This member still leads, so any earlier transfer is over.
  out.handover = DueHandover(state, r, health, links);
  if (out.handover) {
    const auto successor = std::ranges::find(r.peers, out.handover->successor, &PeerReading::id);
    MS_CHECK(successor != r.peers.end() && successor->voter);  // I2
    state.campaign_late_until = r.time + kCampaignLateFor * r.election_timeout;
    // For these causes, this member's reports will show when the problem is over, so it may then
    // lead again at once. For the others, see kFaultyFor.
    const LeaderChangeCause cause = out.handover->cause;
    const bool shows_in_reports = cause == kFullDisk || cause == kDistant || cause == kRelayed;
    if (!shows_in_reports) {
      state.faulty_until = r.time + kFaultyFor * r.election_timeout;
    }
  }
  return out;
}

// A transfer to a member that is down would block writes until Raft abandons it. So the successor
// must have responded to Raft lately, and must still be connected.
MemberId BestSuccessor(const Readings& r) {
  return BestOf(r, [](const PeerReading& peer) {
    return peer.recently_active && peer.active_since != kNever;
  });
}

}  // namespace mainstay::member
