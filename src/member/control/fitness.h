// These functions rate a member's links, and how well the member could lead.
//
// Congestion and a lack of processor time delay messages just as loss or distance do. A member that
// notices either cannot judge its links. It then takes them to be sound, as etcd always does.
//
// Sources     docs/internals/leader-placement.md.
#pragma once

#include <map>
#include <optional>

#include "member/control/health.h"
#include "member/control/readings.h"

namespace mainstay::member {

// The quality of a member's links, taken together.
struct LinkRating {
  bool all_lossy = false;        // The member has peers, and every link to them loses packets.
  bool quorum_lossy = false;     // Every quorum needs a link that loses packets.
  bool quorum_unsteady = false;  // The same, but a single late message on a link is enough.
  // See the fields of Fitness that have the same names.
  bool clean_quorum = false, relayed = false, quorum_without_leader = false, dials_all = true;
  std::optional<Span> round_trip{};
};

// What the ratings remember. The times are values of Readings::time.
struct FitnessHistory {
  std::map<MemberId, Span> lossy_at;  // When each link last lost packets, if that is recent.
  Span ignores_delays_until{0};  // Until then, congestion or starvation explains late messages.
  // The longest delays of the current and the previous period.
  Span delay{0}, earlier_delay{0}, period_end{0};
};

// Returns true if `delay` shows a slow member. Up to two ticks are the noise of the measurement.
inline bool IsSlow(const Readings& readings, Span delay) {
  return delay > 2 * readings.heartbeat;
}

// Rates the links at one tick, and updates `history`.
LinkRating RateLinks(FitnessHistory& history, const Readings& readings);

// Returns for how long the WAL, or the applier or the watches, have been stalled, or 0.
Span WalStall(const Readings& readings, const HealthVerdict& health);
Span ApplyStall(const HealthVerdict& health);

// Returns the member's fitness at one tick, except for `recently_faulty`. Updates `history`.
Fitness RateFitness(FitnessHistory& history,
                    const Readings& readings,
                    const HealthVerdict& health,
                    const LinkRating& links);

}  // namespace mainstay::member
