// PlaceLeader() decides when this member gives up leadership, who succeeds it, and how eagerly it
// campaigns. A leader leaves only for a follower that is clearly better, so nothing moves when all
// members have the same trouble. DueHandover() in placement.cc has the table of its rules.
// leader_change_cause.h lists the other reasons for a new leader.
//
// Sources     docs/internals/leader-placement.md. Decisions D109 and D154.
#pragma once

#include <array>
#include <optional>

#include "base/common/backoff.h"
#include "member/control/fitness.h"
#include "member/control/leader_change_cause.h"

namespace mainstay::member {

struct Handover {
  LeaderChangeCause cause;
  MemberId successor;
  // If true, the leader steps down at once. A transfer would wait in vain for the successor.
  bool abdicates = false;
  // For how long the cause may have kept clients from renewing their leases. That time does not
  // count against the leases.
  Span held_up{0};
};

// The decisions of one tick.
struct Placement {
  Span campaign_delay{0};           // How much later than usual this member campaigns.
  bool repeats_abdication = false;  // The fault may have swallowed the message of an abdication.
  std::optional<Handover> handover{};
  bool cuts_transfer_short = false;  // The leader must abdicate in favor of its transferee.
};

// What placement remembers. The times are values of Readings::time.
struct PlacementState {
  static constexpr size_t kRules = 10;

  explicit PlacementState(Span election_timeout);

  // Records that the leader of `term` has told this member to take over because of `cause`.
  void OnToldToLead(LeaderChangeCause cause, Term term);
  // Records that this member has begun to give up leadership.
  void OnLeaving(LeaderChangeCause cause);
  // Records that this member has stopped leading although it has seen no higher term. `cause`
  // applies unless the member was leaving because of a fault that holds up clients.
  void OnSteppedDown(LeaderChangeCause cause);

  Span timeout;  // The election timeout.
  // Each pause limits how often some of the rules cause a handover.
  Backoff stall_pause, space_pause, placement_pause;
  Span time{0};       // The time of the last tick.
  Fitness fitness{};  // This member's fitness at that time.

  Span campaign_late_until{0}, faulty_until{0};
  // The term for which an operator chose this member, and its fitness at that time.
  Term chosen_term{};
  Fitness chosen_with{};

  // ---- The current or the last leadership
  std::array<Span, kRules> rule_held_for{};
  int slow_writes = 0;  // The number of consecutive slow WAL writes.
  Span slow_since{0};
  LeaderChangeCause leaving = LeaderChangeCause::kUnknown;
  Span leaving_since{0};
};

// Returns the decisions of one tick, and updates `state`. `fitness` is from RateFitness().
Placement PlaceLeader(PlacementState& state,
                      const Readings& readings,
                      const HealthVerdict& health,
                      const LinkRating& links,
                      const Fitness& fitness);

// Returns the connected voter that would lead best, or 0 if there is none.
MemberId BestSuccessor(const Readings& readings);

}  // namespace mainstay::member
