// server::MembershipChanges: decides which changes of the members and of the leader are let into
// Raft, and leads each through its steps.
//
// Role     An open connection does not show that a member works. So before the set of voters
//          changes, each future voter is asked to make a linearizable read. A member that succeeds
//          is running, follows the leader and has applied the log (docs/decisions.md, D103).
// Threads  Any; see sequence.h.
// Errors   As Server::ChangeMembers(), Server::MoveLeader() and Server::HandOver().
// Sources  etcd: server/etcdserver/server.go, for the rules of --strict-reconfig-check.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/metrics.h"
#include "member/repair/query_members.h"
#include "member/replication/consensus.h"
#include "member/server/sequence.h"
#include "member/server/server.h"
#include "member/transport/peers.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

class MembershipChanges {
 public:
  struct Params {
    const Options& options;
    Clock& clock;
    MetricRegistry& metrics;
    const SharedState& shared;
    const membership::Cluster& cluster;
    Consensus& consensus;
    transport::Peers* peers;  // null: this member is alone
    MemberId self;
  };
  explicit MembershipChanges(Params params);

  void Change(MemberChange change, Responder responder);
  void MoveLeader(MemberId target, Responder responder);
  Sequence HandOver(absl::AnyInvocable<void(bool handed_over)> done);

 private:
  // The members' responses to the probe; nullopt if they have not been asked yet.
  using Probes = std::optional<std::vector<MemberResponse>>;

  Sequence Add(MemberChange change, Responder responder);
  void Update(const MemberChange& change, Responder responder);
  Sequence Remove(MemberChange change, Responder responder);
  Sequence Promote(MemberChange change, Responder responder);
  // Responds with kOk if the change may be proposed, and logs a refusal.
  Sequence Check(MemberChange change, Responder responder);
  // Returns the refusal, or kOk.
  Reply Evaluate(const MemberChange& change, const Probes& probes) const;
  Reply EvaluateQuorum(const membership::View& cluster,
                    const MemberChange& change,
                    const Probes& probes) const;
  // Returns the end of a sentence that says why the member does not count. Empty if it does count.
  std::string_view UnhealthyReason(MemberId id, const Probes& probes) const;
  MonoTime ActiveSince(MemberId id) const;
  void CountPromotion(Error outcome);

  const Params p_;
  Counter& promoted_total_;
};

}  // namespace mainstay::server
