// server::MembershipChanges: decides which changes of the members and of the leader are let into
// Raft, and leads each through its steps.
//
// Threads  Any; see sequence.h.
// Errors   As Server::ChangeMembers(), Server::MoveLeader() and Server::HandOver().
// Sources  etcd: server/etcdserver/server.go, for the rules of --strict-reconfig-check.
#pragma once

#include "absl/functional/any_invocable.h"

#include "common/metrics.h"
#include "membership/cluster.h"
#include "replication/consensus.h"
#include "server/leader_calls.h"
#include "server/sequence.h"
#include "server/server.h"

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
    LeaderCalls& leader_calls;
    transport::Peers* peers;  // null: this member is alone
    MemberId self;
  };
  explicit MembershipChanges(Params params);

  void Change(MemberChange change, Responder responder);
  void MoveLeader(MemberId target, Responder responder);
  Sequence HandOver(absl::AnyInvocable<void(bool handed_over)> done);

 private:
  void Add(MemberChange change, Responder responder);
  void Update(const MemberChange& change, Responder responder);
  Sequence Remove(MemberChange change, Responder responder);
  Sequence Promote(MemberChange change, Responder responder);
  Sequence PromoteAsLeader(MemberChange change, Responder responder);
  size_t HealthyVoters(const membership::View& cluster) const;
  Error MayAdd(const MemberChange& change) const;
  Error MayRemove(MemberId id) const;
  void CountPromotion(Error outcome);

  const Params p_;
  Counter& promoted_total_;
};

}  // namespace mainstay::server
