// member::LeaseRouter serves lease keep-alives and time-to-live queries, which do not go through
// the Raft log. Only the leader's lessor knows when leases expire, so a follower forwards these
// requests to the leader.
//
// Invariants  I1 A leader that may have been deposed confirms its leadership with a quorum before
//                it responds. Otherwise it could renew a lease that its successor has revoked.
//             I2 A request that another member forwarded is never forwarded again. Two members
//                that take each other for the leader would otherwise pass it back and forth.
//             I3 No renewal succeeds after any member has acknowledged the revocation of its lease,
//                unless this leader has been replaced within Leadership::kSilenceMax (1 s). The
//                holder of a lock could otherwise believe that it still has it. The exception saves
//                a round trip to a quorum for each renewal.
// Threads     The methods are coroutines that may be started on any thread (see sequence.h).
// Errors      See Server::LeaseRenew() and Server::LeaseTimeToLive().
#pragma once

#include "member/apply/revocation_barrier.h"
#include "member/context/context.h"
#include "member/context/sequence.h"
#include "member/replication/consensus.h"
#include "member/server/leader_calls.h"
#include "store/lease/lessor.h"

namespace mainstay::member {

class LeaseRouter {
 public:
  // Whether a request came from a client or was forwarded by another member.
  enum class From { kClient, kMember };
  LeaseRouter(const Context& context,
              lease::Lessor& lessor,
              RevocationBarrier& revocations,
              Consensus& consensus,
              LeaderCalls& leader_calls)
      : c_(context),
        lessor_(lessor),
        revocations_(revocations),
        consensus_(consensus),
        leader_calls_(leader_calls) {}

  // Renews the lease and responds with a LeaseRenewResult, whose TTL is 0 if the lease does not
  // exist.
  Sequence Renew(LeaseId id, From from, Responder responder);
  // Responds with a LeaseTimeToLiveResult.
  Sequence TimeToLive(LeaseId id, From from, Responder responder);

 private:
  // Responds with `body`, which says that a lease does not exist, once its keys are gone too. A
  // client that hears of the loss must not be able to read those keys afterward.
  void ReportMissing(ReplyBody body, Responder responder);
  // Returns true if committed entries are not applied yet. One of them may grant an unknown lease.
  bool ApplyLags() const;
  bool MustConfirmLeadership() const;
  bool MayBeRevoked(LeaseId id) const;

  const Context& c_;
  lease::Lessor& lessor_;
  RevocationBarrier& revocations_;
  Consensus& consensus_;
  LeaderCalls& leader_calls_;
};

}  // namespace mainstay::member
