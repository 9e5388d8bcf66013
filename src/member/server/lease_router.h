// server::LeaseRouter: the lease calls that do not go through the log. Only the leader's lessor knows
// the deadlines, so a follower passes a client's call on to the leader.
//
// Invariants  I1 a leader that may have been deposed asks a quorum before it answers.
//             I2 a call that another member passed on is never passed on again.
// Threads     Any; see sequence.h.
// Errors      As Server::LeaseRenew() and Server::LeaseTimeToLive().
#pragma once

#include "member/replication/consensus.h"
#include "member/server/leader_calls.h"
#include "member/server/sequence.h"
#include "store/lease/lessor.h"

namespace mainstay::server {

class LeaseRouter {
 public:
  struct Params {
    Clock& clock;
    const SharedState& shared;
    lease::Lessor& lessor;
    Consensus& consensus;
    LeaderCalls& leader_calls;
  };
  enum class From { kClient, kMember };
  explicit LeaseRouter(Params params) : p_(params) {}

  Sequence Renew(LeaseId id, From from, Responder responder);
  Sequence TimeToLive(LeaseId id, bool keys, From from, Responder responder);

 private:
  bool ApplyLags() const;
  bool MustConfirmLeadership() const;

  const Params p_;
};

}  // namespace mainstay::server
