// Implements linearizable reads in raft::Core with the ReadIndex protocol (Raft thesis 6.4). The
// leader notes its commit index, and then confirms with a round of heartbeats that it is still the
// leader. If a quorum responds, no newer leader can have committed anything before the round began.
// The noted index therefore covers every write that completed before the read.
#include <utility>

#include "base/common/fault_injection.h"
#include "raft/core.h"

namespace mainstay::raft {

void Core::ReadIndex(uint64_t token) {
  reads_.Add(token);
}

void Core::FlushReads() {
  // Reads that arrive during a round wait for the next one, because the running round's index may
  // be older than they are. That round normally starts when the running one has ended, so that many
  // reads share its heartbeats (see ReadRounds::ready() in reads.h).
  if (!reads_.ready()) {
    return;
  }
  if (role_ == Role::kLeader) {
    StartLeaderRound();
  } else if (leader_ != kNoMember) {
    // A follower's own commit index may be outdated. The leader's response supplies the read index.
    reads_.Start(Index(0));
    RequestReadIndex();
  } else {
    // Nobody can confirm the reads. The driver decides whether they are tried again.
    FailReads(ReadOutcome::kNoLeader);
  }
}

void Core::StartLeaderRound() {
  // Wait until an entry of the current term is committed. Until then, this leader's commit index
  // may be lower than that of an earlier leader, and a read could miss acknowledged writes.
  bool knows_commit_index = CommittedInOwnTerm();
  MS_PLANT(kReadOldTerm, knows_commit_index = true);
  if (!knows_commit_index) {
    return;
  }
  reads_.Start(log_.committed());
  MS_PLANT(kReadWithoutQuorum, return FinishRound());
  // The only voter is a quorum by itself, and might wait forever for a heartbeat response.
  if (IsOnlyVoter()) {
    FinishRound();
  } else {
    BroadcastHeartbeat();
  }
}

// Each round has an increasing ID, which heartbeats carry and their responses echo. A response
// counts for that round and all earlier ones, so no round can have a quorum before the oldest one.
// The leader sends itself no heartbeat, and counts without one.
void Core::MaybeFinishRound() {
  while (!reads_.rounds().empty()) {
    std::map<MemberId, bool> acks = reads_.rounds().front().acks;
    acks[options_.id] = true;
    if (MajorityVote(config_.voters, acks) != VoteResult::kWon) {
      return;
    }
    FinishRound();
  }
}

void Core::FinishRound() {
  ReadRound round = reads_.Finish();
  for (uint64_t token : round.tokens) {
    read_results_.push_back({.token = token, .outcome = ReadOutcome::kOk, .index = round.index});
  }
  for (RemoteRead& remote : round.remotes) {
    // As in etcd, a request and its response carry the request's ID as the data of their only
    // entry.
    Message response = Make(MessageType::kReadIndexResp, remote.from);
    response.index = round.index;
    response.entries.resize(1);
    response.entries[0].data = std::move(remote.context);
    Send(std::move(response));
  }
}

void Core::RequestReadIndex() {
  Message request = Make(MessageType::kReadIndex, leader_);
  request.entries.resize(1);
  request.entries[0].data = ReadRounds::ContextOf(reads_.last_id());
  Send(std::move(request));
}

// Repeats a follower's request, because the request or its response may have been lost. The ID must
// be new. Before version 3.7, an etcd leader uses it in its heartbeats, and would take late
// responses to the first request as a confirmation of the second.
void Core::RepeatReadIndex() {
  if (role_ == Role::kFollower && leader_ != kNoMember && !reads_.rounds().empty()) {
    reads_.NextId();
    RequestReadIndex();
  }
}

void Core::TickReads() {
  reads_.Tick();
  // A leader needs no such timer, because each of its regular heartbeats repeats the newest ID.
  // RetryTicks() is several heartbeats, so that a response that is merely slow rarely causes a
  // repetition.
  if (reads_.age_ticks() >= RetryTicks()) {
    RepeatReadIndex();
  }
}

void Core::FailReads(ReadOutcome outcome) {
  for (uint64_t token : reads_.Abandon()) {
    read_results_.push_back({.token = token, .outcome = outcome});
  }
}

void Core::HandleReadIndex(Message&& message) {
  // A request without an entry has no ID, so its sender could not match a response to it.
  if (!message.entries.empty()) {
    // A request beyond kRemoteReadsMax is dropped, and its sender repeats it. The repetitions would
    // otherwise pile up on a leader that cannot reach a quorum.
    reads_.AddRemote({message.from, std::move(message.entries[0].data)}, kRemoteReadsMax);
  }
}

void Core::HandleReadIndexResponse(const Message& message) {
  // Without an ID, the response may belong to an earlier request, whose index is too old.
  if (message.entries.empty()) {
    return;
  }
  // The response serves only the rounds that began no later than its request was sent. A later read
  // may have to see a write that was committed after the leader chose this index.
  for (size_t count = reads_.CoveredBy(message.entries[0].data); count > 0; --count) {
    for (uint64_t token : reads_.Finish().tokens) {
      read_results_.push_back(
          {.token = token, .outcome = ReadOutcome::kOk, .index = message.index});
    }
  }
}

}  // namespace mainstay::raft
