// server::LeaseRouter serves lease keep-alives and time-to-live queries, which do not go through
// the Raft log. Only the leader's lessor knows when leases expire, so a follower forwards these
// requests to the leader.
//
// Invariants  I1 A leader that may have been deposed confirms its leadership with a quorum before
//                it responds.
//             I2 A request that another member forwarded is never forwarded again.
// Threads     The methods are coroutines that may be started on any thread (see sequence.h).
// Errors      See Server::LeaseRenew() and Server::LeaseTimeToLive().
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
  // Whether a request came from a client or was forwarded by another member.
  enum class From { kClient, kMember };
  explicit LeaseRouter(Params params) : p_(params) {}

  // Renews the lease and responds with a LeaseRenewResult, whose TTL is 0 if the lease does not
  // exist.
  Sequence Renew(LeaseId id, From from, Responder responder);
  // Responds with a LeaseTimeToLiveResult, which includes the attached keys if `keys` is true.
  Sequence TimeToLive(LeaseId id, bool keys, From from, Responder responder);

 private:
  bool ApplyLags() const;
  bool MustConfirmLeadership() const;

  const Params p_;
};

}  // namespace mainstay::server
