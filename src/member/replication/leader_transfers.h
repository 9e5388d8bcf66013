// LeaderTransfers runs requests to move leadership, either from this member to another member or
// from the current leader to this member. A request succeeds once the transferee is the leader.
//
// Threads     Any thread may call Submit(). The other methods run on the raft thread.
// Errors      kNotLeader means that this member is neither the leader nor the transferee, or that
//             there is no leader.
//             kBadLeaderTransferee means that the transferee is not a voter.
//             kUnhealthy means that no other voter is connected.
//             kLeaderTransferTimeout means that the transferee did not take over within an election
//             timeout or before the request's deadline.
// Limits      At most 64 requests wait in the inbox. Further requests fail with kTooManyRequests.
//             The number only bounds the memory, since Raft runs one transfer at a time.
// Sources     Raft thesis, section 3.10.
#pragma once

#include <chrono>
#include <optional>
#include <vector>

#include "member/replication/controller.h"
#include "member/replication/driver_context.h"

namespace mainstay::member {

class LeaderTransfers {
 public:
  LeaderTransfers(DriverContext& context, Controller& controller)
      : c_(context), controller_(controller) {}

  // Queues a request to transfer leadership to the member `to`. If `to` is kNoMember, the best
  // successor is chosen.
  void Submit(MemberId to, std::chrono::nanoseconds timeout, Responder responder);
  // Starts the transfer or the abdication that PlaceLeader() has decided on.
  void Start(const Handover& handover);
  // Starts the queued transfers. Returns true if there were any.
  bool Run();
  // Replies to each leadership transfer request that has succeeded or failed by `now`. Returns true
  // if there were any.
  bool Settle(MonoTime now);
  // A change of leadership from this member to a chosen successor. This member then passes its
  // lease deadlines on. Otherwise every lease would get its whole TTL again, and repeated handovers
  // would keep the locks of dead clients alive.
  struct Succession {
    MemberId to;
    Term term;             // The term in which this member led.
    MonoTime seen_at;      // The last time at which this member was known to lead.
    MonoTime fault_began;  // Since when a fault may have held up lease renewals, or kNever.
  };
  // Returns a succession, once, if the successor has just taken over in time. Covers every
  // transfer, whoever started it. Call this method after each round of the Raft core.
  std::optional<Succession> PollHandedOver();
  // Fails all pending transfers with `error` and rejects all later transfers.
  void FailAll(Error error);

 private:
  struct Transfer {
    MemberId to;
    Responder responder;
    MonoTime deadline;
    MemberId from = {};  // The leader at the time the transfer started.
  };
  void Begin(Transfer& transfer, LeaderChangeCause cause);

  DriverContext& c_;
  Controller& controller_;
  Inbox<Transfer> inbox_{c_, 64};
  std::vector<Transfer> running_;
  std::optional<Succession> succession_;  // The latest one, until another member leads.
  MonoTime fault_began_ = kNever;         // Succession::fault_began for the running transfer.
};

}  // namespace mainstay::member
