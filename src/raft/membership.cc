// Implements membership changes in raft::Core (Raft thesis, chapter 4). As in etcd, and unlike in
// the thesis, a configuration takes effect when its entry is applied and not when it is appended.
// This is safe because only one change can be pending at a time, and because a member does not
// campaign while a committed change is unapplied.
#include <utility>

#include "raft/core.h"

namespace mainstay::raft {

StatusOr<ConfState> Core::ApplyConfChange(Index index, const ConfChangeV2& change) {
  if (index > config_index_) {
    MS_ASSIGN_OR_RETURN(Config config, ChangeConfig(config_, change));
    SetConfig(std::move(config));
  }
  return ToConfState(config_);
}

void Core::SetConfig(Config config) {
  config_ = std::move(config);
  if (role_ != Role::kLeader) {
    return;
  }
  if (!config_.IsVoter(options_.id)) {
    // Step down, because the new configuration has removed this leader or made it a learner (Raft
    // paper 6).
    BecomeFollower(term_, kNoMember);
    return;
  }
  std::erase_if(progress_, [this](const auto& peer) { return !config_.Contains(peer.first); });
  Voters members = config_.voters.All();
  members.insert(members.end(), config_.learners.begin(), config_.learners.end());
  for (MemberId id : members) {
    const auto [at, is_new] = progress_.try_emplace(
        id, log_.last_index().Next(), options_.inflight_count_max, options_.inflight_bytes_max);
    if (is_new) {
      // Treat a new member as active, so that check-quorum does not depose the leader before that
      // member has had a chance to respond.
      at->second.recent_active = true;
      at->second.pending_send = PendingSend::kAlways;
    }
    if (is_new && id == options_.id) {
      at->second.BecomeReplicate();
      at->second.MaybeUpdate(log_.persisted());
      at->second.pending_send = PendingSend::kNone;
    }
  }
  if (transferee_ != kNoMember && !config_.IsVoter(transferee_)) {
    transferee_ = kNoMember;
  }
  // Check whether more entries are now committed or pending reads are now confirmed. With a changed
  // set of voters, the acknowledgments received so far may be enough for a quorum.
  MaybeCommit();
  MaybeFinishRound();
}

void Core::MaybeLeaveJoint() {
  if (role_ != Role::kLeader || !config_.auto_leave || log_.applied() < pending_conf_index_) {
    return;
  }
  std::vector<Entry> leave(1);
  leave[0].type = EntryType::kConfChangeV2;
  pending_conf_index_ = log_.last_index().Next();
  AppendOwn(std::move(leave));
}

}  // namespace mainstay::raft
