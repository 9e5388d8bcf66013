// Consensus is the interface through which the member's own components use Raft. Proposer
// implements it, and the tests of those components substitute a fake.
//
// Threads     All methods are thread-safe, and none blocks.
// Errors      Every call replies exactly once, and may reply with kStopped or kTooManyRequests.
//             Each method's comment lists its other errors.
#pragma once

#include <chrono>

#include "base/common/buffer.h"
#include "base/common/types.h"
#include "member/request/request_kinds.h"
#include "member/request/responder.h"
#include "raft/types.h"

namespace mainstay::member {

class Consensus {
 public:
  virtual ~Consensus() = default;
  // Replies with kOk once this member has applied every entry that was committed before the call. A
  // read that follows is linearizable (Raft thesis 6.4). Fails with kNoLeader, kLeaderChanged or
  // kStoreFault, or with kTimeout after Options::request_timeout(). See PendingReads.
  virtual void ReadBarrier(Responder responder) = 0;
  // Proposes a request that comes from the member itself and not from a client, and replies with
  // the result of applying it. The proposal is not rejected because of the quota, a lagging applier
  // or missing permissions. If `only_term` is nonzero, the request fails with kNotLeader unless
  // this member is the leader of that term. It can also fail with kRequestTooLarge, kNoLeader or
  // one of the timeouts that Server::Propose() describes. See PendingProposals.
  virtual void ProposeOwn(RequestKind kind,
                          Buffer request,
                          Term only_term,
                          Responder responder) = 0;
  // Proposes a membership change (Raft thesis, chapter 4), and replies with a MembersResult once
  // this member has applied it. Fails with kNoLeader, with a timeout after at most
  // kMemberChangeTimeMax, or with the reason why the change is invalid, such as kMemberNotFound.
  // Unless `checked_at` is 0, it fails with kCanceled if another change was committed after that
  // index. See PendingProposals.
  virtual void ProposeConfChange(raft::ConfChange change,
                                 Index checked_at,
                                 Responder responder) = 0;
  // Moves leadership to `to` (Raft thesis 3.10), and replies with kOk once that member is the
  // leader. If `to` is kNoMember, the fittest connected voter is chosen. Errors:
  //   - kNotLeader: this member is a follower, and may request leadership only for itself.
  //   - kUnhealthy: `to` is kNoMember, and no other voter is connected.
  //   - kBadLeaderTransferee: `to` is not a voter.
  //   - kLeaderTransferTimeout: Raft abandoned the transfer, or `timeout` expired.
  virtual void TransferLeadership(MemberId to,
                                  std::chrono::nanoseconds timeout,
                                  Responder responder) = 0;
};

}  // namespace mainstay::member
