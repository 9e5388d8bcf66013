// server::LeaderTransfers: requests to move leadership, from this member to another one or to this
// member (Raft thesis 3.10). Each is answered with kOk once the successor leads.
//
// Threads  Submit(): any. All else: "raft".
// Errors   kNotLeader: this member is neither leader nor successor, or there is no leader.
//          kBadLeaderTransferee: the successor has no vote. kUnhealthy: no other voter is connected.
//          kLeaderTransferTimeout: it did not take over within an election timeout, or in time.
// Limits   64 in the inbox, then kTooManyRequests.
#pragma once

#include <chrono>
#include <vector>

#include "member/replication/driver_context.h"

namespace mainstay::server {

class LeaderTransfers {
 public:
  explicit LeaderTransfers(DriverContext& context) : c_(context) {}

  // `to` may be kNoMember, for the voter that holds most of the log.
  void Submit(MemberId to, std::chrono::nanoseconds timeout, Responder responder);
  // Begins the new transfers. True if there were any.
  bool Run();
  // Answers the transfers that have ended. True if there were any.
  bool Settle(MonoTime now);
  // Also refuses all later transfers.
  void FailAll(Error error);

 private:
  struct Transfer {
    MemberId to;
    Responder responder;
    MonoTime deadline;
    MemberId from = {};  // who led when it began
  };
  void Begin(Transfer& transfer);
  MemberId FittestSuccessor() const;

  DriverContext& c_;
  Inbox<Transfer> inbox_{c_, 64};
  std::vector<Transfer> running_;
};

}  // namespace mainstay::server
