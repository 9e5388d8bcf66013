// What the driver does for changes of the membership beside proposing them.
#include <algorithm>
#include <utility>

#include "common/log.h"
#include "replication/raft_driver.h"

namespace mainstay::server {

// ---- is a learner ready to vote?

bool RaftDriver::CheckLearner(PendingLearnerCheck check) {
  using enum BoundedQueue<PendingLearnerCheck>::PushResult;
  const auto result = learner_checks_.TryPush(std::move(check));
  if (result == kPushedFirst) {
    shared_.raft.Wake();
  }
  return result != kFull;
}

bool RaftDriver::DrainLearnerChecks() {
  std::vector<PendingLearnerCheck> checks;
  if (!learner_checks_.PopAll(&checks)) {
    return false;
  }
  for (const PendingLearnerCheck& check : checks) {
    replies_.Fail(check.reply_to, LearnerReadiness(check.learner));
  }
  return true;
}

// etcd's rule: it holds nine tenths of what the leader holds.
Error RaftDriver::LearnerReadiness(MemberId learner) const {
  if (core_.role() != raft::Role::kLeader) {
    return Error::kNotLeader;
  }
  const raft::CoreStatus status = core_.GetStatus();
  const auto peer = std::find_if(status.peers.begin(), status.peers.end(),
                                 [&](const raft::PeerStatus& p) { return p.id == learner; });
  if (peer == status.peers.end()) {
    return Error::kMemberNotFound;
  }
  const uint64_t has = peer->match.value();
  const uint64_t needs = status.persisted.value();
  if (has * 10 >= needs * 9) {
    return Error::kOk;
  }
  MS_LOG(kError, "rejecting promote learner: learner is not ready")
      .Hex("learner-id", learner.value())
      .Unsigned("learner-match", has)
      .Unsigned("leader-match", needs);
  return Error::kLearnerNotReady;
}

// ---- changes that came too early

// A leader lets one change into the log at a time: a second one, before the first is applied,
// becomes an empty entry. etcd never answers that client. Here the proposing member sees the empty
// entry and proposes again.
void RaftDriver::NoteConfProposed(const PendingProposal& proposal) {
  if (proposal.type == raft::EntryType::kConfChange && proposal.waiter.id != 0) {
    conf_outstanding_.push_back(proposal);
  }
}

void RaftDriver::NoteCommitted(const raft::Entry& entry) {
  const bool swallowed = entry.data.empty() && entry.term == last_committed_term_;
  last_committed_term_ = entry.term;
  if (swallowed && !conf_outstanding_.empty()) {
    // Whose it was does not show. If it was another member's, ours is in the log twice: the second
    // one finds its work done and has no effect.
    conf_again_ = true;
  }
}

void RaftDriver::ForgetConf(uint64_t id) {
  std::erase_if(conf_outstanding_, [&](const PendingProposal& p) { return p.waiter.id == id; });
}

// With a pause in between: the change that was in the way may still be on its way through the
// store.
void RaftDriver::RetryConf() {
  if (std::exchange(conf_again_, false) && !conf_outstanding_.empty()) {
    held_.push_back(std::move(conf_outstanding_.front()));
    conf_outstanding_.erase(conf_outstanding_.begin());
  }
}

}  // namespace mainstay::server
