// member::MembershipChanges serves requests to add, remove, update and promote members and to
// transfer leadership. It checks that a change is safe before proposing it to Raft.
//
// Role        An open connection does not prove that a member works. Before the set of voters
//             changes, each remaining voter is therefore probed with a request that needs a
//             linearizable read. A member that passes the probe is running, follows the leader and
//             has applied the Raft log (decision D103).
// Threads     The methods may be called on any thread (see sequence.h).
// Errors      See Server::ChangeMembers(), Server::MoveLeader() and Server::HandOver().
// Sources     The rules of --strict-reconfig-check follow etcd's server/etcdserver/server.go.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "member/context/context.h"
#include "member/context/sequence.h"
#include "member/replication/consensus.h"
#include "member/server/server.h"
#include "member/server/waiting_responders.h"

namespace mainstay::member {

class MembershipChanges {
 public:
  MembershipChanges(const Context& context, Consensus& consensus);

  // These implement Server::ChangeMembers(), Server::MoveLeader() and Server::HandOver().
  void Change(MemberChange change, Responder responder);
  void MoveLeader(MemberId target, Responder responder);
  Sequence HandOver(absl::AnyInvocable<void(bool handed_over)> done);
  // Reports that the other members have confirmed the removal of this member. Responds with success
  // to the requests that asked this member for that removal. The other members stop replicating to
  // a removed member, so this member may never see the entry commit. Thread-safe.
  void OnRemovedByPeers();

 private:
  // The members' responses to the health probe, or nullopt if they have not been probed yet.
  using Probes = std::optional<MemberResponses>;

  void Update(const MemberChange& change, Responder responder);
  // Checks and proposes an addition, a removal or a promotion. Starts over if another change is
  // committed in between, because two changes that are safe alone can lose the quorum together.
  // Suppose that D of the voters A, B, C and D is down. Removing either B or C leaves two healthy
  // voters of three. Removing both leaves one of two.
  Sequence CheckAndPropose(MemberChange change, Responder responder);
  bool NeedsCheck(const MemberChange& change) const;
  // Proposes the removal of this member. `responder` gets the result from the Raft entry or from
  // OnRemovedByPeers(), whichever comes first.
  void ProposeOwnRemoval(const MemberChange& change, Index checked_at, Responder responder);
  // Probes the voters and responds with kOk if `change` is safe to propose. Otherwise logs the
  // reason and responds with the error.
  Sequence Check(MemberChange change, Responder responder);
  // Returns the error with which `change` must be rejected, or kOk if it is allowed.
  Reply Evaluate(const MemberChange& change, const Probes& probes) const;
  // Returns kUnhealthy if the healthy voters would not form a quorum after `change`, or else kOk.
  Reply EvaluateQuorum(const membership::View& cluster,
                       const MemberChange& change,
                       const Probes& probes) const;
  // Returns why member `id` counts as unhealthy, such as "is not responding", or an empty string if
  // the member is healthy.
  std::string_view UnhealthyReason(MemberId id, const Probes& probes) const;
  // Returns the time at which the current connection to peer `id` was established, or kNever if the
  // peer is not connected.
  MonoTime ActiveSince(MemberId id) const;
  void CountPromotion(Error outcome);

  const Context& c_;
  Consensus& consensus_;
  Counter& promoted_total_;
  WaitingResponders own_removals_;  // The requests that wait for the removal of this member.
};

}  // namespace mainstay::member
