#include "raft/core.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/fault_injection.h"

namespace mainstay::raft {
namespace {

bool ComesFromLeader(MessageType type) {
  return type == MessageType::kApp || type == MessageType::kHeartbeat || type == MessageType::kSnap;
}

bool IsVoteRequest(MessageType type) {
  return type == MessageType::kVote || type == MessageType::kPreVote;
}

// Returns true for the client requests that followers forward to the leader. As in etcd, these
// messages carry no term, because they are valid in any term.
bool HasNoTerm(MessageType type) {
  return type == MessageType::kProp || type == MessageType::kReadIndex;
}

// Makes the queued message `earlier` stand for `later` too, and returns true, if that is possible.
// Acknowledging an index also acknowledges all lower indexes. That holds only for the same leader
// and term, because another leader's entries may differ. Rejections are never queued. Other
// messages are merged only if they are identical.
bool Absorb(Message& earlier, const Message& later) {
  const bool both_acknowledge = later.type == MessageType::kAppResp && earlier.type == later.type;
  const bool for_same_leader = earlier.to == later.to && earlier.term == later.term;
  if (!both_acknowledge || !for_same_leader) {
    return earlier == later;
  }
  earlier.index = std::max(earlier.index, later.index);
  earlier.directory = later.directory;  // The leader needs the newest standing.
  return true;
}

}  // namespace

Core::Core(const CoreOptions& options, InitialState initial)
    : options_(options),
      jitter_(options.seed),
      log_(options, &initial),
      config_index_(initial.applied),
      term_(initial.hard_state.term),
      vote_(initial.hard_state.vote),
      reads_(jitter_.Next64()),
      prev_hard_state_(initial.hard_state) {
  MS_CHECK(options_.id != kNoMember);
  MS_CHECK(options_.heartbeat_ticks > 0 && options_.heartbeat_ticks < options_.election_ticks);
  MS_CHECK(options_.inflight_count_max > 0 && options_.message_bytes_max > 0);
  StatusOr<ConfState> config = CheckedConfState(initial.conf_state);
  MS_CHECK_MSG(config.ok(), std::string(::mainstay::Message(config.status())));
  config_ = *std::move(config);
  // Adopt the term of the last log entry if the hard state has a lower term. This can happen
  // because a member may apply committed entries before its own WAL has synced them. After a crash,
  // the Raft log then restarts at the store's last applied entry, while the hard state comes from
  // the outdated WAL.
  term_ = std::max(term_, log_.last_id().term);
  if (term_ != initial.hard_state.term) {
    vote_ = kNoMember;  // The stored vote belongs to an earlier term.
  }
  // A leader appends a configuration change only after the previous one is committed. A crash may
  // have lost that commit index. This member could then campaign two configurations behind, where
  // its majority need not overlap the current one, and a term could have two leaders. Committing
  // all changes but the last makes it apply them first (see StartCampaign()).
  if (const std::deque<Index>& changes = log_.conf_changes(); changes.size() >= 2) {
    log_.CommitTo(changes[changes.size() - 2]);
  }
  prev_soft_state_ = {.role = role_, .leader = leader_, .term = term_};
  ResetTimers();
}

// ---- Terms and roles

void Core::EnterTerm(Term term) {
  MS_CHECK_GE(term, term_);
  if (term > term_) {
    term_ = term;
    vote_ = kNoMember;
  }
}

void Core::ResetTimers() {
  election_elapsed_ = 0;
  heartbeat_elapsed_ = 0;
  leader_lost_ = false;
  // A random timeout keeps the members from campaigning together and splitting the vote.
  const auto base = static_cast<uint64_t>(options_.election_ticks);
  election_timeout_ = static_cast<int>(base + jitter_.Below(base));
}

void Core::SetLeader(MemberId leader) {
  if (leader_ == leader) {
    return;
  }
  // The rounds in progress belong to the former leader. A follower's round has no read index yet,
  // so if this member became the leader and confirmed it, the reads would be stale. If there was no
  // leader, no round has begun, and the queued reads can use the new one.
  if (leader_ != kNoMember) {
    FailReads(ReadOutcome::kLeaderChanged);
  }
  leader_ = leader;
}

void Core::BecomeFollower(Term term, MemberId leader) {
  EnterTerm(term);
  role_ = Role::kFollower;
  SetLeader(leader);
  ResetTimers();
  votes_.clear();
  progress_.clear();
  transferee_ = kNoMember;
  pending_conf_index_ = Index(0);
}

// The lease needs check-quorum. Without that, a leader that has lost its quorum never steps down,
// and the followers that still hear it could block every election. A broken connection ends the
// lease early, or the followers would ignore the campaign that ReportDisconnected() starts.
bool Core::InLease() const {
  return options_.check_quorum && leader_ != kNoMember && !leader_lost_ &&
         election_elapsed_ < options_.election_ticks;
}

bool Core::DiskStalled() const {
  return options_.disk_stall_ticks > 0 &&
         sync_wait_ticks() >= static_cast<uint64_t>(options_.disk_stall_ticks);
}

void Core::Tick() {
  ++ticks_;
  if (role_ == Role::kLeader) {
    TickLeader();
  } else {
    TickFollower();
  }
  TickReads();
}

void Core::StepDown() {
  if (role_ == Role::kLeader) {
    BecomeFollower(term_, kNoMember);
  }
}

void Core::Abdicate(MemberId successor) {
  // A learner or a displaced directory cannot win. The others then use their election timeouts.
  if (role_ == Role::kLeader && successor != options_.id && MaySucceed(successor)) {
    Send(Make(MessageType::kTimeoutNow, successor));
  }
  StepDown();
}

void Core::SetMayLead(bool may_lead) {
  may_lead_ = may_lead;
  if (!may_lead) {
    StepDown();
  }
}

// ---- Message handling

void Core::Step(Message message) {
  // No peer has these IDs. A response in this member's own name would count as its vote or its
  // acknowledgment, although its WAL may have neither.
  if (message.from == options_.id || message.from == kNoMember) {
    return;
  }
  if (!HasNoTerm(message.type)) {
    // No election has the term 0, so even a new member, whose own term is 0, must not follow or
    // vote for the sender.
    if (message.term < term_ || message.term == Term(0)) {
      StepOlderTerm(message);
      return;
    }
    // A recovering member must not follow a leader that knows no places, such as etcd. That leader
    // may be deposed by a vote that this member has forgotten, and would still commit with its
    // acknowledgments. The check comes first, because StepNewerTerm() would already make the sender
    // the leader.
    if (ComesFromLeader(message.type) && !MayFollow(message)) {
      return;
    }
    if (message.term > term_ && !StepNewerTerm(message)) {
      return;
    }
  }
  StepByRole(std::move(message));
}

bool Core::StepNewerTerm(const Message& message) {
  // Ignore vote requests while the current leader is alive, so that a partitioned or removed member
  // cannot depose the leader (Raft thesis 4.2.3). A vote request for a leadership transfer is not
  // ignored, because the leader itself asked for that election.
  if (IsVoteRequest(message.type) && InLease() && message.context.view() != kCampaignTransfer) {
    return false;
  }
  // Do not adopt the higher term of a pre-vote request or a granted pre-vote. These messages carry
  // the term that the candidate proposes to start, which may never begin (Raft thesis 9.6). In
  // contrast, a rejected pre-vote carries the sender's real term.
  const bool pre_vote_grant = message.type == MessageType::kPreVoteResp && !message.reject;
  if (message.type == MessageType::kPreVote || pre_vote_grant) {
    return true;
  }
  BecomeFollower(message.term, ComesFromLeader(message.type) ? message.from : kNoMember);
  return true;
}

void Core::StepOlderTerm(const Message& message) {
  // Respond to a leader of an older term, so that the leader sees this member's higher term and
  // steps down. Otherwise this member could never rejoin the cluster, because it ignores that
  // leader's entries. Campaigning would not help: with pre-vote or check-quorum, the other members
  // ignore vote requests while they have a leader.
  const bool reveals_term = options_.check_quorum || options_.pre_vote;
  if (reveals_term &&
      (message.type == MessageType::kHeartbeat || message.type == MessageType::kApp)) {
    Send(Make(MessageType::kAppResp, message.from));
  } else if (message.type == MessageType::kPreVote) {
    // Tell the candidate the current term. If it has the best log but an old term, it could
    // otherwise never win, and neither could a member that needs its vote.
    Message rejection = Make(MessageType::kPreVoteResp, message.from);
    rejection.reject = true;
    Send(std::move(rejection));
  }
}

void Core::StepByRole(Message&& message) {
  if (IsVoteRequest(message.type)) {
    HandleVoteRequest(message);
    return;
  }
  switch (role_) {
    case Role::kFollower:
      StepAsFollower(std::move(message));
      break;
    case Role::kPreCandidate:
    case Role::kCandidate:
      StepAsCandidate(std::move(message));
      break;
    case Role::kLeader:
      StepAsLeader(std::move(message));
      break;
  }
}

void Core::StepAsCandidate(Message&& message) {
  if (ComesFromLeader(message.type)) {
    BecomeFollower(message.term, message.from);
    StepAsFollower(std::move(message));
  } else {
    HandleVoteResponse(message);
  }
}

void Core::StepAsFollower(Message&& message) {
  if (ComesFromLeader(message.type)) {
    election_elapsed_ = 0;
    if (leader_lost_ || election_timeout_ < options_.election_ticks) {
      // Restore the normal election timeout, because a leader has just sent a message. The timeout
      // had been shortened while the leader seemed to be down.
      ResetTimers();
    }
    SetLeader(message.from);
  }
  switch (message.type) {
    case MessageType::kApp:
      HandleAppend(std::move(message));
      break;
    case MessageType::kHeartbeat:
      HandleHeartbeat(message);
      break;
    case MessageType::kSnap:
      HandleSnapshot(std::move(message));
      break;
    case MessageType::kTimeoutNow:
      // As a transfer, the campaign skips the pre-vote and overrides the lease. The other followers
      // have just heard from the leader, and would ignore it otherwise.
      StartCampaign(/*transfer=*/true);
      break;
    case MessageType::kReadIndexResp:
      HandleReadIndexResponse(message);
      break;
    case MessageType::kProp:
    case MessageType::kReadIndex:
    case MessageType::kTransferLeader:
      // Forward the request to the leader. Drop a request that came from the leader, so that it
      // cannot bounce between the two members.
      if (leader_ != kNoMember && message.from != leader_) {
        message.to = leader_;
        Send(std::move(message));
      }
      break;
    default:
      break;
  }
}

void Core::StepAsLeader(Message&& message) {
  if (ComesFromLeader(message.type)) {
    // The message has this leader's own term, so some voter has forgotten its vote and voted twice.
    // Two leaders could commit different entries at one index, so this member stops.
    conflict_ = Conflict::kTwoLeaders;
    return;
  }
  switch (message.type) {
    case MessageType::kProp: {
      // `checked_at` lets the leader refuse a membership change that was checked against a
      // membership which has changed since.
      std::vector<Proposal> proposals;
      for (Entry& entry : message.entries) {
        proposals.push_back({entry.type, std::move(entry.data), message.checked_at});
      }
      AppendProposals(std::move(proposals));
      break;
    }
    case MessageType::kAppResp:
      HandleAppendResponse(message);
      break;
    case MessageType::kHeartbeatResp:
      HandleHeartbeatResponse(message);
      break;
    case MessageType::kTransferLeader:
      // As in etcd, `from` names the member that is to lead, and forwarding leaves it unchanged.
      HandleTransfer(message.from);
      break;
    case MessageType::kReadIndex:
      HandleReadIndex(std::move(message));
      break;
    default:
      break;
  }
}

Message Core::Make(MessageType type, MemberId to) const {
  Message message;
  message.type = type;
  message.to = to;
  message.from = options_.id;
  if (!HasNoTerm(type)) {
    message.term = term_;
    message.directory = OwnDirectory();
  }
  return message;
}

void Core::SendAfterPersist(Message message) {
  MS_PLANT_IF(kAckBeforeDurable, message.type == MessageType::kAppResp,
              return Send(std::move(message)));
  MS_PLANT_IF(kVoteBeforeDurable,
              message.type == MessageType::kVoteResp && message.to != options_.id,
              return Send(std::move(message)));
  if (after_persist_.empty() || !Absorb(after_persist_.back(), message)) {
    after_persist_.push_back(std::move(message));
  }
}

// Keeps `message` until the latest WAL sync ends. The responses to repeated requests are merged, so
// that they do not pile up behind a hung disk. A message is never merged into one that waits for an
// earlier sync, because it would then leave before its own entries are durable.
void Core::Hold(Message&& message) {
  for (auto it = held_.rbegin(); it != held_.rend() && it->seq == last_sync_seq_; ++it) {
    if (Absorb(it->message, message)) {
      return;
    }
  }
  held_.push_back({last_sync_seq_, std::move(message)});
}

// ---- Reports from the WAL and the store

void Core::Persisted(uint64_t seq) {
  MS_CHECK_LT(seq, next_seq_);
  MS_CHECK_GE(seq, persisted_seq_);
  persisted_seq_ = seq;
  while (!syncs_.empty() && syncs_.front().seq <= seq) {
    syncs_.pop_front();
  }
  log_.Persisted(seq);
  // The leader's snapshot is durable now, so this member may campaign again.
  if (snapshot_seq_ <= seq) {
    snapshot_seq_ = 0;
  }
  ReleaseHeld(seq);
  // On a leader, advance the leader's own match index to the last durable entry, which may commit
  // more entries. A leader counts toward the quorum only for entries that are durable in its own
  // WAL (Raft thesis 10.2.1).
  if (role_ == Role::kLeader && FindProgress(options_.id)->MaybeUpdate(log_.persisted())) {
    MaybeCommit();
  }
}

void Core::ReleaseHeld(uint64_t seq) {
  while (!held_.empty() && held_.front().seq <= seq) {
    Message message = std::move(held_.front().message);
    held_.pop_front();
    // A message to this member itself is its own vote (see StartElection()). It counts only for the
    // campaign in which it was cast. The vote of a later term may not be durable yet.
    if (message.to != options_.id) {
      Send(std::move(message));
    } else if (message.term == term_ && role_ == Role::kCandidate) {
      HandleVoteResponse(message);
    }
  }
}

void Core::AppliedTo(Index index) {
  log_.AppliedTo(index);
  // The next change of places, and the end of a recovery, both wait for an entry to be applied.
  MaybeChangePlaces();
  MaybeFinishRecovery();
}

void Core::ReportApplied(EntryId id, Term term) {
  // If the log has another entry at that index, committing it would apply a write that was lost.
  if (id.index <= log_.committed() || !log_.Matches(id)) {
    return;
  }
  if (term > term_) {
    // The leader of an earlier term may lack the entry. If this member still followed it, its
    // appends would contradict a committed entry, which stops this member (kHistoryDiffers).
    BecomeFollower(term, kNoMember);
  }
  log_.CommitTo(id.index);
}

// A snapshot below the applied index would lack entries that Core does not hand out again. One
// above the commit index, or with another term, would put entries into the store that this log does
// not have, or that it may still replace.
bool Core::FitsStore(const SnapshotMeta& meta) const {
  return CheckedConfState(meta.conf_state).ok() && meta.index >= log_.applied() &&
         meta.index <= log_.committed() && log_.Matches(meta.id());
}

void Core::AdoptStore(const SnapshotMeta& meta) {
  MS_CHECK(FitsStore(meta));
  // The new store has these entries already, and must not apply them twice.
  std::erase_if(loaded_, [&](const Entry& entry) { return entry.index <= meta.index; });
  log_.SkipTo(meta.index);
  config_index_ = meta.index;
  SetConfig(*CheckedConfState(meta.conf_state));
}

void Core::CompactLog(Index index) {
  log_.Compact(index);
}

void Core::LogRead(const LogRequest& request, std::vector<Entry> entries) {
  if (request.reader != options_.id) {
    LoadedForPeer(request, std::move(entries));
    return;
  }
  // A snapshot that arrived during the read has made these entries unnecessary.
  if (!std::exchange(apply_log_requested_, false) || request.first != log_.applying().Next()) {
    return;
  }
  MS_CHECK_MSG(!entries.empty(), "committed entries cannot be read back");
  log_.BeginApplyLoaded(entries);
  std::move(entries.begin(), entries.end(), std::back_inserter(loaded_));
}

// ---- Outputs

Output Core::TakeOutput() {
  FlushReads();
  FlushAppends();
  Output out;
  out.conflict = std::exchange(conflict_, std::nullopt);
  CollectPersist(&out);
  // The entries that were read back precede those in memory, and must be applied first.
  out.committed = std::exchange(loaded_, {});
  std::vector<Entry> committed = log_.BeginApply();
  std::move(committed.begin(), committed.end(), std::back_inserter(out.committed));
  // While a read is outstanding, another request would fetch the same entries again.
  if (!apply_log_requested_) {
    if (std::optional<LogRequest> request = log_.NeededForApply(options_.id)) {
      apply_log_requested_ = true;
      log_requests_.push_back(*request);
    }
  }
  out.messages = std::exchange(messages_, {});
  out.reads = std::exchange(read_results_, {});
  out.log_requests = std::exchange(log_requests_, {});
  out.snapshot_requests = std::exchange(snapshot_requests_, {});
  const SoftState now{.role = role_, .leader = leader_, .term = term_};
  if (now != prev_soft_state_) {
    out.soft_state = prev_soft_state_ = now;
  }
  return out;
}

void Core::CollectPersist(Output* out) {
  const HardState now{.term = term_, .vote = vote_, .commit = log_.committed()};
  out->entries = log_.BeginPersist();
  out->snapshot = std::exchange(snapshot_, std::nullopt);
  // After a crash, a forgotten term or vote would allow a second vote, and forgotten entries may
  // already have been acknowledged. A commit index alone needs no sync, because a leader tells it
  // again.
  out->must_sync = !out->entries.empty() || out->snapshot || now.term != prev_hard_state_.term ||
                   now.vote != prev_hard_state_.vote;
  if (now != prev_hard_state_) {
    out->hard_state = prev_hard_state_ = now;
  }
  if (out->must_sync || out->hard_state) {
    out->persist_seq = next_seq_++;
    log_.RecordWrite(out->persist_seq);
  }
  if (out->must_sync) {
    last_sync_seq_ = out->persist_seq;
    syncs_.push_back({out->persist_seq, ticks_});
  }
  if (out->snapshot) {
    snapshot_seq_ = out->persist_seq;
  }
  // A message also waits for the sync of an earlier Output, because a repeated request can concern
  // entries or a vote that are still being written. The member's own vote always waits, because it
  // comes with a new term.
  for (Message& message : std::exchange(after_persist_, {})) {
    if (last_sync_seq_ > persisted_seq_) {
      Hold(std::move(message));
    } else {
      MS_CHECK(message.to != options_.id);
      Send(std::move(message));
    }
  }
}

bool Core::HasOutput() const {
  const HardState now{.term = term_, .vote = vote_, .commit = log_.committed()};
  // A new leader cannot start a round yet (see StartLeaderRound()). Reporting its queued reads as
  // work would make the driver call TakeOutput() in a busy loop.
  const bool reads_to_start = reads_.ready() && (role_ != Role::kLeader || CommittedInOwnTerm());
  const bool sends_pending = std::any_of(progress_.begin(), progress_.end(), [](const auto& peer) {
    return peer.second.pending_send != PendingSend::kNone;
  });
  const bool to_send =
      !messages_.empty() || !after_persist_.empty() || sends_pending || !snapshot_requests_.empty();
  const bool to_persist = log_.has_entries_to_persist() || snapshot_ || now != prev_hard_state_;
  const bool to_apply = !loaded_.empty() || log_.has_committed();
  const bool to_load =
      !log_requests_.empty() || (!apply_log_requested_ && log_.NeededForApply(options_.id));
  const bool to_report =
      conflict_ || !read_results_.empty() ||
      SoftState{.role = role_, .leader = leader_, .term = term_} != prev_soft_state_;
  return to_send || to_persist || to_apply || to_load || to_report || reads_to_start;
}

CoreStatus Core::GetStatus() const {
  CoreStatus status{.id = options_.id,
                    .role = role_,
                    .leader = leader_,
                    .vote = vote_,
                    .term = term_,
                    .commit = log_.committed(),
                    .applied = log_.applied(),
                    .persisted = log_.persisted(),
                    .last = log_.last_id(),
                    .compacted = log_.compacted(),
                    .transferee = transferee_,
                    .uncommitted_bytes = log_.uncommitted_bytes(),
                    .tail_bytes = log_.tail_bytes(),
                    .reads_pending = reads_.pending(),
                    .disk_stalled = DiskStalled(),
                    .conf_state = config_};
  for (const auto& [id, progress] : progress_) {
    // A quorum check clears `recent_active`, so every follower would look inactive just after it.
    // Give the follower half an election timeout, which is several heartbeats, to respond again. A
    // longer time would hide a dead follower for longer. A displaced directory is not active,
    // because it adds nothing to a quorum.
    const bool active = id == options_.id || progress.recent_active ||
                        (progress.was_active && election_elapsed_ < options_.election_ticks / 2);
    status.peers.push_back({.id = id,
                            .is_learner = HasMember(config_.learners, id),
                            .recent_active = active && HoldsPlace(id, progress.directory),
                            .state = ProgressStateName(progress.state()),
                            .match = progress.match(),
                            .next = progress.next(),
                            .inflight_count = progress.window().count(),
                            .inflight_bytes = progress.window().bytes()});
  }
  return status;
}

void Core::CheckInvariants() const {
  log_.CheckInvariants();
  MS_CHECK(CheckedConfState(config_).ok());
  // A member considers itself the leader exactly when it has the leader role.
  MS_CHECK((role_ == Role::kLeader) == (leader_ == options_.id));
  MS_CHECK(role_ != Role::kCandidate || vote_ == options_.id);
  MS_CHECK(role_ == Role::kFollower || role_ == Role::kLeader || leader_ == kNoMember);
  // A recovering member never campaigns, because it may have voted in the next term already.
  MS_CHECK(!recovering() || role_ == Role::kFollower);
  // The log has no entry from a term later than the current term.
  MS_CHECK_LE(log_.last_id().term, term_);
  MS_CHECK(prev_hard_state_.term <= term_ && prev_hard_state_.commit <= log_.committed());
  MS_CHECK(persisted_seq_ < next_seq_ && last_sync_seq_ < next_seq_);
  MS_CHECK(syncs_.empty() == (last_sync_seq_ <= persisted_seq_));
  // A message whose sync has ended would never be released if no other write followed.
  MS_CHECK(held_.empty() || held_.front().seq > persisted_seq_);
  MS_CHECK(role_ == Role::kLeader || (progress_.empty() && transferee_ == kNoMember));
  for (const auto& [id, progress] : progress_) {
    progress.CheckInvariants();
    MS_CHECK(IsMember(config_, id));
    MS_CHECK_LE(progress.match(), log_.last_index());
  }
  if (role_ == Role::kLeader) {
    MS_CHECK(IsVoter(options_.id));
    // The leader counts itself only for durable entries, or a crash could lose a committed one.
    MS_CHECK_EQ(FindMatch(options_.id), log_.persisted());
    MS_CHECK(transferee_ == kNoMember || IsVoter(transferee_));
    // Check that the commit index does not lag: an entry of the current term must be committed as
    // soon as a quorum has acknowledged it.
    const Index quorum =
        MajorityIndex(config_.voters, [this](MemberId id) { return FindMatch(id); });
    MS_CHECK(quorum <= log_.committed() || log_.TermAt(quorum) != term_);
  }
}

}  // namespace mainstay::raft
