// Consensus is the interface through which the member's own components use Raft. Proposer
// implements it, and the tests of those components substitute a fake.
//
// Threads     All methods are thread-safe, and none blocks.
// Errors      Every call may reply with kStopped or kTooManyRequests. The class named in each
//             method's comment lists the other errors.
#pragma once

#include <chrono>

#include "base/common/buffer.h"
#include "base/common/types.h"
#include "member/request/request_kinds.h"
#include "member/request/responder.h"
#include "raft/types.h"

namespace mainstay::server {

class Consensus {
 public:
  virtual ~Consensus() = default;
  // Replies once this member has applied every entry that was committed before the call. A read
  // that follows is linearizable. See PendingReads.
  virtual void ReadBarrier(Responder responder) = 0;
  // Proposes a request that comes from the member itself and not from a client. Such a request is
  // not rejected because of the quota, a lagging applier or missing permissions. If `only_term` is
  // nonzero, the request is proposed only while this member is the leader of that term. See
  // PendingProposals.
  virtual void ProposeOwn(RequestKind kind,
                          Buffer request,
                          Term only_term,
                          Responder responder) = 0;
  // Proposes a membership change. Replies with a MembersResult or an error within
  // kMemberChangeTimeMax. See PendingProposals.
  virtual void ProposeConfChange(raft::ConfChange change, Responder responder) = 0;
  // Moves leadership to `to` and replies once that member is the leader. See LeaderTransfers.
  virtual void TransferLeadership(MemberId to,
                                  std::chrono::nanoseconds timeout,
                                  Responder responder) = 0;
};

}  // namespace mainstay::server
