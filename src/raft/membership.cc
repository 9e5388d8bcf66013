// Implements membership changes in raft::Core (Raft thesis, chapter 4). As in etcd, and unlike in
// the thesis, a configuration takes effect when its entry is applied and not when it is appended.
// This is safe because only one change can be pending at a time, and because a member does not
// campaign while a committed change is unapplied.
#include <utility>

#include "raft/core.h"

namespace mainstay::raft {

StatusOr<ConfState> Core::ApplyConfChange(Index index, const ConfChange& change) {
  // A snapshot can have replaced the configuration while this entry waited for the applier.
  // Applying the older change on top of it could bring back a removed member, for example.
  if (index > config_index_) {
    MS_ASSIGN_OR_RETURN(ConfState config, ChangeConfState(config_, change));
    config_index_ = index;
    SetConfig(std::move(config));
  }
  return config_;
}

void Core::SetConfig(ConfState config) {
  const bool was_placed = OwnDirectory().standing == Standing::kPlaced;
  config_ = std::move(config);
  if (was_placed && OwnDirectory().standing == Standing::kRecovering) {
    // The place has moved to another directory, which has acknowledged entries for this member. The
    // member stops, and recovers under a new directory ID at its next start (see places.cc). A
    // directory that was not placed must go on: a new one applies the entries that name its
    // predecessor while it catches up.
    conflict_ = Conflict::kLogIsOlder;
  }
  // Only a leader tracks the progress of the members.
  if (role_ != Role::kLeader) {
    return;
  }
  if (!IsVoter(options_.id) || OwnDirectory().standing == Standing::kRecovering) {
    // Step down, because the new configuration has removed this leader, made it a learner or given
    // its place to another directory (Raft paper 6). Its heartbeats would otherwise keep the voters
    // from electing one of themselves.
    BecomeFollower(term_, kNoMember);
    return;
  }
  std::erase_if(progress_, [this](const auto& peer) { return !IsMember(config_, peer.first); });
  Voters members = config_.voters;
  members.insert(members.end(), config_.learners.begin(), config_.learners.end());
  for (MemberId id : members) {
    const auto [at, is_new] = progress_.try_emplace(id, NewProgress());
    if (is_new && id == options_.id) {
      // The leader sends nothing to itself. It counts only for the entries that are durable in its
      // WAL, or a crash could lose an entry that was committed with its help.
      at->second.BecomeReplicate();
      at->second.MaybeUpdate(log_.persisted());
      at->second.pending_send = PendingSend::kNone;
    }
  }
  // A transfer blocks proposals, so end one that can no longer succeed.
  if (transferee_ != kNoMember && !IsVoter(transferee_)) {
    transferee_ = kNoMember;
  }
  // Check whether more entries are now committed or pending reads are now confirmed. With a changed
  // set of voters, the acknowledgments received so far may be enough for a quorum.
  MaybeCommit();
  MaybeFinishRound();
}

Progress Core::NewProgress() const {
  Progress out(log_.last_index().Next(), options_.inflight_count_max, options_.inflight_bytes_max);
  // Treat a new member as active, so that check-quorum does not depose the leader before that
  // member has had a chance to respond.
  out.recent_active = true;
  out.pending_send = PendingSend::kAlways;  // Probe now, and not only after the next heartbeat.
  return out;
}

}  // namespace mainstay::raft
