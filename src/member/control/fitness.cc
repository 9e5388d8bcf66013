// fitness.h explains the idea, the terms and the invariants.
#include "member/control/fitness.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/common/check.h"

namespace mainstay::member {
namespace {

// These times are in election timeouts.
// A delay is reported for one or two such periods. If a large delete holds up the leader A and the
// follower B, and B finishes first, B's report must still show the delay. A would otherwise take
// the stall for its own problem, and hand over.
constexpr int kDelayPeriod = 3;
// Loss is remembered for long, because a link between two followers carries too few packets to show
// it all the time. If all links lost packets, the followers would otherwise seem better than the
// leader, whoever leads. A longer memory would rule out a healed member as a successor for longer.
constexpr int kLossMemory = 120;
// A PathStatus reflects a late message for up to this long, so congestion is excused for as long.
constexpr int kPathMemory = 6;

}  // namespace

LinkRating RateLinks(FitnessHistory& history, const Readings& r) {
  std::erase_if(history.lossy_at, [&r](const auto& link) {
    return r.time - link.second > kLossMemory * r.election_timeout;
  });
  if (r.congested()) {
    history.ignores_delays_until = r.time + kPathMemory * r.election_timeout;
  }
  const bool trusts_delays = r.time >= history.ignores_delays_until;  // I2
  LinkRating rating;
  // Each of these counts voters, and begins with this member, which is a part of its own quorum.
  size_t not_lossy = 1;              // Those with a direct link that is not lossy.
  size_t not_unsteady = 1;           // Those of them whose link is not unsteady either.
  size_t clean = 1;                  // Those of them whose link has not been lossy lately either.
  size_t without_leader = 1;         // Those that are reached without the leader's help.
  std::vector<Span> round_trips(1);  // The round trip to this member is 0.
  bool any_lossy = false, any_unsteady = false;
  for (const PeerReading& peer : r.peers) {
    // No commit waits for a learner, so its link says nothing about leading.
    if (!peer.voter) {
      continue;
    }
    const PathStatus& path = peer.path;
    const bool connected = peer.active_since != kNever;
    const bool relayed = path.via != MemberId(0);
    if (trusts_delays && path.round_trip) {
      round_trips.push_back(*path.round_trip);
    }
    if (trusts_delays && path.lossy) {
      history.lossy_at[peer.id] = r.time;
      any_lossy = true;
    } else if (connected && !relayed) {
      // A relayed voter does not count, because a relay means that its direct link is broken.
      ++not_lossy;
      if (trusts_delays && path.unsteady) {
        any_unsteady = true;
      } else {
        ++not_unsteady;
        clean += history.lossy_at.contains(peer.id) ? 0 : 1;
      }
    }
    // A path that the leader relays may fail together with the leader.
    const bool needs_leader = peer.id == r.leader || path.via == r.leader;
    without_leader += connected && !needs_leader ? 1 : 0;
    rating.relayed |= relayed;
    // A voter that is down is not held against this member, because nobody can dial it.
    rating.dials_all &= path.dialed || !connected;
  }
  const size_t quorum = r.quorum();
  rating.quorum_without_leader = without_leader >= quorum;
  // If every link is lossy, even those to learners, this member's own network is the likely cause.
  // The health check then reacts sooner. `any_lossy` excludes a lone member, and congestion (I2).
  rating.all_lossy = any_lossy && std::ranges::all_of(r.peers, [](const PeerReading& peer) {
                       return peer.path.lossy;
                     });
  // The counts are also low if voters are down or relayed. That is no loss, so some link must
  // actually show the sign.
  rating.quorum_lossy = any_lossy && not_lossy < quorum;
  rating.quorum_unsteady = (any_lossy || any_unsteady) && not_unsteady < quorum;
  rating.clean_quorum = clean >= quorum;
  MS_CHECK(!rating.clean_quorum || !(rating.quorum_unsteady || rating.quorum_lossy));  // I1
  MS_CHECK(trusts_delays || !(rating.quorum_unsteady || rating.quorum_lossy));         // I2
  // A commit waits for the farthest member of the nearest quorum.
  if (round_trips.size() >= quorum) {
    std::ranges::sort(round_trips);
    rating.round_trip = round_trips[quorum - 1];
  }
  return rating;
}

Span WalStall(const Readings& r, const HealthVerdict& health) {
  // The health verdict sees only a WAL thread that uses no processor time. A sync that has waited
  // for an election timeout holds up this member just as much, whatever the thread is doing.
  return r.sync_wait >= r.election_timeout ? r.sync_wait : health.stall(Stage::kWal);
}

Span ApplyStall(const HealthVerdict& health) {
  return std::max(health.stall(Stage::kApplier), health.stall(Stage::kWatches));
}

Fitness RateFitness(FitnessHistory& history,
                    const Readings& r,
                    const HealthVerdict& health,
                    const LinkRating& links) {
  if (r.time >= history.period_end) {
    history.period_end = r.time + kDelayPeriod * r.election_timeout;
    history.earlier_delay = std::exchange(history.delay, {});
  }
  const Span stall = std::max(WalStall(r, health), ApplyStall(health));
  // Waits that are too short to be stalls count too. From them, a stalled leader learns that its
  // followers struggle with the same work, and that a handover would not help.
  history.delay = std::max({history.delay, stall, r.tick_delay, r.sync_wait, r.apply_wait});
  // `rejecting_for` is set while entries do not fit the disk. As the leader, a member without space
  // would stop the writes of the whole cluster. One under repair may lack entries or a usable
  // store.
  const bool out_of_space = r.disk_exhausted || r.rejecting_for.has_value();
  // Stalled replication does not make a member unfit, because the leader may be its cause.
  return {.unfit = stall > Span(0) || out_of_space || r.under_repair,
          .clean_quorum = links.clean_quorum,
          .relayed = links.relayed,
          .quorum_without_leader = links.quorum_without_leader,
          .dials_all = links.dials_all,
          .delay = std::max(history.delay, history.earlier_delay),
          .round_trip = links.round_trip};
}

}  // namespace mainstay::member
