// server::Consensus: what the member's own parts may ask of Raft. Proposer implements it; tests of
// those parts script it.
//
// Threads  Any. No call blocks.
// Errors   Each call may answer kStopped or kTooManyRequests, beside the errors of the class named.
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
  // Answers once everything that was committed before is applied here (PendingReads).
  virtual void ReadBarrier(Responder responder) = 0;
  // Neither quota, lag nor permissions stop such a request (PendingProposals). Unless `only_term` is
  // 0, it is proposed only if this member leads that term.
  virtual void ProposeOwn(RequestKind kind,
                          Buffer request,
                          Term only_term,
                          Responder responder) = 0;
  // Answers with a MembersResult, within kMemberChangeTimeMax (PendingProposals).
  virtual void ProposeConfChange(raft::ConfChange change, Responder responder) = 0;
  // See LeaderTransfers.
  virtual void TransferLeadership(MemberId to,
                                  std::chrono::nanoseconds timeout,
                                  Responder responder) = 0;
};

}  // namespace mainstay::server
