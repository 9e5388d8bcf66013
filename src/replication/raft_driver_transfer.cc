// Leadership moved on purpose (thesis 3.10), and what other members propose meanwhile.
#include <algorithm>
#include <tuple>
#include <utility>

#include "common/log.h"
#include "replication/raft_driver.h"

namespace mainstay::server {
namespace {

// Of proposals that came from other members and wait here for a leader. Beyond it they are dropped,
// as all would be without this: their senders time out.
constexpr size_t kParkedMax = 4096;

}  // namespace

bool RaftDriver::Transfer(PendingTransfer transfer) {
  using enum BoundedQueue<PendingTransfer>::PushResult;
  const auto result = transfers_.TryPush(std::move(transfer));
  if (result == kPushedFirst) {
    shared_.raft.Wake();
  }
  return result != kFull;
}

// A proposal that reaches this member while it hands over, or while it knows no leader, would be
// lost, and the client of the member that sent it would wait for its timeout. It joins those that
// wait here for a leader instead.
void RaftDriver::StepOrPark(raft::Message message) {
  const bool nowhere_to_go =
      core_.leader() == raft::kNoMember || core_.transferee() != raft::kNoMember;
  if (message.type != raft::MessageType::kProp || !nowhere_to_go) {
    core_.Step(std::move(message));
    return;
  }
  for (raft::Entry& entry : message.entries) {
    if (held_.size() >= kParkedMax) {
      break;
    }
    PendingProposal& parked = held_.emplace_back();
    parked.type = entry.type;
    parked.data = std::move(entry.data);
    parked.waiter.started = clock_.Now();
    parked.waiter.deadline = parked.waiter.started + options_.request_timeout();
  }
}

bool RaftDriver::DrainTransfers() {
  std::vector<PendingTransfer> wishes;
  const bool any = transfers_.PopAll(&wishes);
  for (PendingTransfer& wish : wishes) {
    BeginTransfer(std::move(wish));
  }
  return SettleTransfers(clock_.Now()) || any;
}

void RaftDriver::BeginTransfer(PendingTransfer transfer) {
  const MemberId wanted = transfer.to;
  // A follower may only ask for itself.
  if (core_.role() != raft::Role::kLeader &&
      (transfer.to != self_ || core_.leader() == raft::kNoMember)) {
    return replies_.Fail(transfer.reply_to, Error::kNotLeader);
  }
  if (transfer.to == raft::kNoMember) {
    transfer.to = FittestSuccessor();
  }
  if (transfer.to == raft::kNoMember) {
    return replies_.Fail(transfer.reply_to, Error::kUnhealthy);
  }
  if (transfer.to == core_.leader()) {
    return replies_.Fail(transfer.reply_to, Error::kOk);
  }
  // A wish for another successor than the one that is taking over ends that one's: as in the core.
  core_.TransferLeader(transfer.to);
  if (core_.role() == raft::Role::kLeader && core_.transferee() != transfer.to) {
    return replies_.Fail(transfer.reply_to, Error::kBadLeaderTransferee);
  }
  MS_LOG(kInfo, "leadership transfer starting")
      .Hex("local-member-id", self_.value())
      .Hex("current-leader-member-id", core_.leader().value())
      .Hex("transferee-member-id", transfer.to.value())
      .Bool("chosen-here", wanted == raft::kNoMember);
  transfer.from = core_.leader();
  transferring_.push_back(std::move(transfer));
}

// etcd waits for the caller's deadline even when Raft has given the transfer up; here the caller
// gets the error at once.
bool RaftDriver::SettleTransfers(MonoTime now) {
  const size_t settled = std::erase_if(transferring_, [&](const PendingTransfer& transfer) {
    // Uses the published leader, so that a status request after the answer shows the new one.
    const bool done = soft_.leader == transfer.to;
    const bool given_up = core_.role() == raft::Role::kLeader && core_.transferee() != transfer.to;
    const bool other = soft_.leader != raft::kNoMember && soft_.leader != transfer.from;
    if (!done && !given_up && !other && now < transfer.deadline) {
      return false;
    }
    MS_LOG(kInfo, done ? "leadership transfer finished" : "leadership transfer failed")
        .Hex("local-member-id", self_.value())
        .Hex("old-leader-member-id", transfer.from.value())
        .Hex("new-leader-member-id", soft_.leader.value());
    replies_.Fail(transfer.reply_to, done ? Error::kOk : Error::kLeaderTransferTimeout);
    retry_held_ = !held_.empty();
    return true;
  });
  return settled > 0;
}

// A cluster that starts has no leader. Once a majority is connected there is no reason to wait for
// a whole election timeout; a live leader's heartbeat would arrive first.
void RaftDriver::MaybeShortenElectionTimeout() {
  if (options_.initial_election_tick_advance && !seen_leader_ &&
      QuorumConnectedSince(clock_.Now())) {
    core_.ShortenElectionTimeout();
  }
}

// The one that needs least before it can lead; of equals the longest connected.
MemberId RaftDriver::FittestSuccessor() const {
  MemberId best = raft::kNoMember;
  std::tuple<uint64_t, MonoTime> best_rank{};
  const raft::CoreStatus status = core_.GetStatus();
  for (const raft::PeerStatus& peer : status.peers) {
    if (peer.id == self_ || peer.is_learner || !peer.recent_active || peers_ == nullptr) {
      continue;
    }
    const MonoTime since = peers_->ActiveSince(peer.id);
    if (since == kNever) {
      continue;
    }
    const std::tuple rank{status.last.index.value() - peer.match.value(), since};
    if (best == raft::kNoMember || rank < best_rank) {
      best = peer.id;
      best_rank = rank;
    }
  }
  return best;
}

}  // namespace mainstay::server
