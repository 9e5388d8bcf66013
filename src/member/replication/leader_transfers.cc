#include "member/replication/leader_transfers.h"

#include <utility>

#include "base/common/check.h"
#include "base/common/log.h"

namespace mainstay::member {

void LeaderTransfers::Submit(MemberId to, std::chrono::nanoseconds timeout, Responder responder) {
  Transfer transfer{to, std::move(responder), c_.clock.Now() + timeout};
  if (!inbox_.TryPost(std::move(transfer))) {
    // NOLINTNEXTLINE(bugprone-use-after-move): TryPost() does not move its argument when it fails.
    transfer.responder.Send(Error::kTooManyRequests);
  }
}

bool LeaderTransfers::Run() {
  return inbox_.Drain([this](Transfer& transfer) {
    using enum LeaderChangeCause;
    // A request that names its transferee counts as an operator's choice. The successor then keeps
    // the leadership although it is distant or needs a relay (member/control/placement.cc). A
    // faulty store is the real cause of any transfer, and must not pass for such a choice.
    Begin(transfer, !c_.shared.repair.store_ok()     ? kStoreFaulty
                    : transfer.to == raft::kNoMember ? kHandedOver
                                                     : kRequested);
  });
}

void LeaderTransfers::Start(const Handover& handover) {
  // Invariants I1 and I2 of member/control/placement.h.
  MS_CHECK(c_.core.role() == raft::Role::kLeader && handover.successor != c_.self);
  const MonoTime now = c_.clock.Now();
  fault_began_ = handover.held_up > Span(0) ? now - handover.held_up : kNever;
  if (handover.abdicates) {
    // An abdication has no transferee from which PollHandedOver() could learn the successor.
    succession_ = {handover.successor, c_.core.term(), now, fault_began_};
    controller_.OnLeaving(handover.cause);
    return c_.core.Abdicate(handover.successor);
  }
  // Raft abandons a transfer after one election timeout. The second is for the election.
  Transfer transfer{handover.successor, {}, now + 2 * c_.options.election_timeout};
  Begin(transfer, handover.cause);
}

void LeaderTransfers::Begin(Transfer& transfer, LeaderChangeCause cause) {
  // A follower may request a transfer only to itself, which it does before it removes the leader.
  // It needs a leader to send that request to. As in etcd, a client's MoveLeader must go to the
  // leader.
  if (c_.core.role() != raft::Role::kLeader &&
      (transfer.to != c_.self || c_.core.leader() == raft::kNoMember)) {
    return c_.replies.Add(transfer.responder, Error::kNotLeader);
  }
  if (transfer.to == raft::kNoMember) {
    transfer.to = BestSuccessor(controller_.sampler().Refresh());
  }
  if (transfer.to == raft::kNoMember) {
    return c_.replies.Add(transfer.responder, Error::kUnhealthy);
  }
  // The core would ignore a transfer to the leader, which would look like a refusal below.
  if (transfer.to == c_.core.leader()) {
    return c_.replies.Add(transfer.responder, Error::kOk);
  }
  // Ask the Raft core to transfer leadership. The core abandons any transfer to a different member
  // that is still in progress.
  c_.core.TransferLeader(transfer.to);
  // The core ignores a transferee that may not lead. Fail now instead of waiting for the deadline.
  if (c_.core.role() == raft::Role::kLeader && c_.core.transferee() != transfer.to) {
    return c_.replies.Add(transfer.responder, Error::kBadLeaderTransferee);
  }
  MS_LOG(kInfo, "leadership transfer starting")
      .Hex("local-member-id", c_.self.value())
      .Hex("current-leader-member-id", c_.core.leader().value())
      .Hex("transferee-member-id", transfer.to.value())
      .Bool("chosen-here", cause != LeaderChangeCause::kRequested);
  transfer.from = c_.core.leader();
  // Record the cause now. The Raft core does not say later why the leadership has ended.
  controller_.OnLeaving(cause);
  running_.push_back(std::move(transfer));
}

// Unlike etcd, this method fails a request as soon as the Raft core abandons the transfer. etcd
// keeps the request waiting until its deadline.
bool LeaderTransfers::Settle(MonoTime now) {
  const size_t settled = std::erase_if(running_, [&](Transfer& transfer) {
    // Read the leader from `c_.shared`, the state that other threads see, which may lag behind the
    // Raft core. The Status RPC reads `c_.shared` too. So a client that calls Status after a
    // successful transfer is sure to see the new leader.
    const bool done = c_.shared.leadership.leader() == transfer.to;
    const bool given_up =
        c_.core.role() == raft::Role::kLeader && c_.core.transferee() != transfer.to;
    // If a third member has won, the transfer cannot succeed any more. Having no leader is no
    // failure, because the transferee's election is then running.
    const bool has_new_leader = c_.shared.leadership.leader() != raft::kNoMember &&
                                c_.shared.leadership.leader() != transfer.from;
    const bool is_over = done || given_up || has_new_leader;
    if (!is_over && now < transfer.deadline) {
      return false;
    }
    MS_LOG(kInfo, done ? "leadership transfer finished" : "leadership transfer failed")
        .Hex("local-member-id", c_.self.value())
        .Hex("old-leader-member-id", transfer.from.value())
        .Hex("new-leader-member-id", c_.shared.leadership.leader().value());
    c_.replies.Add(transfer.responder, done ? Error::kOk : Error::kLeaderTransferTimeout);
    return true;
  });
  return settled > 0;
}

std::optional<LeaderTransfers::Succession> LeaderTransfers::PollHandedOver() {
  if (c_.core.role() == raft::Role::kLeader) {
    if (c_.core.transferee() == raft::kNoMember) {
      // The transfer is over. A later one must not extend the leases for this one's fault.
      fault_began_ = kNever;
    } else {
      succession_ = {c_.core.transferee(), c_.core.term(), c_.clock.Now(), fault_began_};
    }
    return std::nullopt;
  }
  if (!succession_ || c_.core.leader() == raft::kNoMember) {
    return std::nullopt;
  }
  const Succession last = *succession_;
  succession_.reset();
  // No client can renew a lease while there is no leader. After a long gap, the old deadlines would
  // count that time against the leases. So the TTLs then start again, as after a leader's failure.
  // They also do if another member has won, because that was an election and no handover.
  const bool in_time = c_.clock.Now() - last.seen_at <= c_.options.election_timeout;
  return in_time && c_.core.leader() == last.to ? std::optional(last) : std::nullopt;
}

void LeaderTransfers::FailAll(Error error) {
  inbox_.Close();
  inbox_.Drain([this](Transfer& transfer) { running_.push_back(std::move(transfer)); });
  for (Transfer& transfer : std::exchange(running_, {})) {
    c_.replies.Add(transfer.responder, error);
  }
}

}  // namespace mainstay::member
