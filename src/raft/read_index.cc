// Implements linearizable reads in raft::Core with the ReadIndex protocol (Raft thesis 6.4). The
// leader notes its commit index, and then confirms with a round of heartbeats that it is still the
// leader. If a quorum responds, no newer leader can have committed anything before the round began.
// The noted index therefore covers every write that completed before the read.
#include <algorithm>
#include <utility>

#include "base/common/fault_injection.h"
#include "raft/core.h"

namespace mainstay::raft {

void Core::ReadIndex(uint64_t token) {
  reads_.Add(token);
}

void Core::FlushReads() {
  if (!reads_.waiting() || reads_.round()) {
    return;
  }
  if (role_ == Role::kLeader) {
    StartLeaderRound();
  } else if (leader_ != kNoMember) {
    RequestReadIndex();
  } else {
    FailReads(ReadOutcome::kNoLeader);
  }
}

void Core::StartLeaderRound() {
  // Wait until an entry of the current term is committed. Until then, this leader's commit index
  // may be lower than that of an earlier leader, and a read could miss acknowledged writes.
  if (!CommittedInOwnTerm() && !MS_FAULT(kReadOldTerm)) {
    return;
  }
  reads_.Start(log_.committed());
  if (config_.voters.IsSole(options_.id) || MS_FAULT(kReadWithoutQuorum)) {
    FinishRound();
  } else {
    BroadcastHeartbeat();
  }
}

void Core::MaybeFinishRound() {
  if (!reads_.round()) {
    return;
  }
  std::map<MemberId, bool> acks = reads_.round()->acks;
  acks[options_.id] = true;
  if (config_.voters.Vote(acks) == VoteResult::kWon) {
    FinishRound();
  }
}

void Core::FinishRound() {
  ReadRound round = reads_.Finish();
  for (uint64_t token : round.tokens) {
    read_results_.push_back({.token = token, .outcome = ReadOutcome::kOk, .index = round.index});
  }
  for (RemoteRead& remote : round.remotes) {
    Message response = Make(MessageType::kReadIndexResp, remote.from);
    response.index = round.index;
    response.entries.resize(1);
    response.entries[0].data = std::move(remote.context);
    Send(std::move(response));
  }
  // Start another ReadIndex round if more reads were queued while this round was in progress.
  FlushReads();
}

void Core::RequestReadIndex() {
  const uint64_t id = (reads_.round() ? reads_.Restart() : reads_.Start(Index(0))).id;
  Message request = Make(MessageType::kReadIndex, leader_);
  request.entries.resize(1);
  request.entries[0].data = ReadRounds::ContextOf(id);
  Send(std::move(request));
}

void Core::TickReads() {
  reads_.Tick();
  // A follower repeats its ReadIndex request if the leader has not responded within `retry_ticks`,
  // because the request or the response may have been lost.
  const int retry_ticks = std::max(options_.heartbeat_ticks, options_.election_ticks / 2);
  const bool awaits_leader = role_ == Role::kFollower && leader_ != kNoMember && reads_.round();
  if (awaits_leader && reads_.round()->age_ticks >= retry_ticks) {
    RequestReadIndex();
  }
}

void Core::FailReads(ReadOutcome outcome) {
  for (uint64_t token : reads_.Abandon()) {
    read_results_.push_back({.token = token, .outcome = outcome});
  }
}

void Core::HandleReadIndex(Message&& message) {
  if (!message.entries.empty()) {
    reads_.AddRemote({message.from, std::move(message.entries[0].data)}, kRemoteReadsMax);
  }
}

void Core::HandleReadIndexResponse(const Message& message) {
  if (message.entries.empty() || !reads_.IsOpen(message.entries[0].data)) {
    return;
  }
  for (uint64_t token : reads_.Finish().tokens) {
    read_results_.push_back({.token = token, .outcome = ReadOutcome::kOk, .index = message.index});
  }
}

}  // namespace mainstay::raft
