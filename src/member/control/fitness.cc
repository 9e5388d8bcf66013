#include "member/control/fitness.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace mainstay::member {
namespace {

// These times are in election timeouts.
// A delay is reported for one or two such periods, so that it outlasts the stall that it explains.
constexpr int kDelayPeriod = 3;
// Loss is remembered for long, because a link between two followers carries too few packets to show
// it all the time.
constexpr int kLossMemory = 120;
// A PathStatus reflects a late message for up to this long.
constexpr int kPathMemory = 6;

}  // namespace

LinkRating RateLinks(FitnessHistory& history, const Readings& r) {
  std::erase_if(history.lossy_at, [&r](const auto& link) {
    return r.time - link.second > kLossMemory * r.election_timeout;
  });
  if (r.congested()) {
    history.ignores_delays_until = r.time + kPathMemory * r.election_timeout;
  }
  const bool judges = r.time >= history.ignores_delays_until;
  LinkRating rating;
  // These count voters, including this member. A sound link is direct and not lossy. It is steady if
  // no message was late just now, and clean if it has not been lossy for long either.
  size_t sound = 1, steady = 1, clean = 1, without_leader = 1;
  std::vector<Span> round_trips(1);
  bool any_lossy = false;
  for (const PeerReading& peer : r.peers) {
    if (!peer.voter) {
      continue;
    }
    const PathStatus& path = peer.path;
    const bool active = peer.active_since != kNever;
    if (judges && path.round_trip) {
      round_trips.push_back(*path.round_trip);
    }
    if (judges && path.lossy) {
      history.lossy_at[peer.id] = r.time;
      any_lossy = true;
    } else if (active && path.via == MemberId(0)) {
      ++sound;
      const bool unsteady = judges && path.unsteady;
      steady += unsteady ? 0 : 1;
      clean += unsteady || history.lossy_at.contains(peer.id) ? 0 : 1;
    }
    without_leader += active && peer.id != r.leader && path.via != r.leader ? 1 : 0;
    rating.relayed |= path.via != MemberId(0);
    rating.dials_all &= path.dialed || !active;
  }
  const size_t quorum = r.quorum();
  rating.quorum_without_leader = without_leader >= quorum;
  rating.all_lossy = any_lossy && std::ranges::all_of(r.peers, [](const PeerReading& peer) {
                       return peer.path.lossy;
                     });
  rating.quorum_lossy = any_lossy && sound < quorum;
  rating.quorum_unsteady = (any_lossy || steady < sound) && steady < quorum;
  rating.clean_quorum = clean >= quorum;
  if (round_trips.size() >= quorum) {
    std::ranges::sort(round_trips);
    rating.round_trip = round_trips[quorum - 1];
  }
  return rating;
}

Span WalStall(const Readings& r, const HealthVerdict& health) {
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
  // Waits that are too short to be stalls count too. They show a leader that its followers struggle
  // with the same work as it does.
  history.delay = std::max({history.delay, stall, r.tick_delay, r.sync_wait, r.apply_wait});
  return {.unfit = stall > Span(0) || r.disk_exhausted || r.rejecting_for || r.under_repair,
          .clean_quorum = links.clean_quorum,
          .relayed = links.relayed,
          .quorum_without_leader = links.quorum_without_leader,
          .dials_all = links.dials_all,
          .delay = std::max(history.delay, history.earlier_delay),
          .round_trip = links.round_trip};
}

}  // namespace mainstay::member
