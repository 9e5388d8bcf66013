// Implements log replication in raft::Core. The leader sends entries, heartbeats and snapshots, and
// advances the commit index. Followers append the entries and acknowledge them.
//
// As in etcd, a Progress (progress.h) holds the leader's state for one follower. The leader
// "probes" with one message at a time until it knows where the logs match, and then "replicates"
// with as many as fit in the in-flight "window". An input only sets Progress::pending_send, and
// FlushAppends() sends once for all inputs. kIfNews sends only new entries or a new commit index.
// kAlways sends even an empty message, to get a response.
//
// Sources     Raft paper 5.3, 5.4.2 and 7. Raft thesis 10.2.
#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "raft/codec.h"
#include "raft/core.h"

namespace mainstay::raft {
namespace {

size_t PayloadBytes(const std::vector<Entry>& entries) {
  size_t bytes = 0;
  for (const Entry& entry : entries) {
    bytes += entry.data.size();
  }
  return bytes;
}

// Returns true if the entries of an append message are well formed. Their indexes must be
// consecutive, and their terms must neither decrease nor exceed the sender's term. Log asserts this
// order, so a malformed message would otherwise abort the process.
bool AreInOrder(const Message& append) {
  EntryId before{append.log_term, append.index};
  for (const Entry& entry : append.entries) {
    if (entry.index != before.index.Next() || entry.term < before.term) {
      return false;
    }
    before = entry.id();
  }
  return before.term <= append.term;
}

void Raise(PendingSend* send, PendingSend to) {
  *send = std::max(*send, to);
}

}  // namespace

// ---- Leader: timers and heartbeats

void Core::TickLeader() {
  ++heartbeat_elapsed_;
  if (++election_elapsed_ >= options_.election_ticks) {
    election_elapsed_ = 0;
    // Step down if the leader has not heard from a majority within the last election timeout. The
    // other members may have elected a new leader, which clients should use instead (Raft thesis
    // 6.2). If they still hear this member, they need not wait for their election timeouts.
    if (options_.check_quorum && !QuorumActive()) {
      Abdicate(MostUpToDateVoter());
      return;
    }
    for (auto& [id, progress] : progress_) {
      // A successor that has failed to take over may be frozen. It must respond again before it is
      // reported as active, or the next transfer would choose it again.
      progress.was_active = std::exchange(progress.recent_active, false) && id != transferee_;
    }
    // Abandon an unfinished transfer, because it blocks all proposals.
    transferee_ = kNoMember;
  }
  if (heartbeat_elapsed_ >= options_.heartbeat_ticks) {
    heartbeat_elapsed_ = 0;
    BroadcastHeartbeat();
    for (auto& [id, progress] : progress_) {
      progress.retried = false;
      MaybeFinishTransfer(id, progress);  // An earlier kTimeoutNow may have been lost.
    }
  }
}

// Returns the successor with the best chance, because voters refuse a log that is behind their own.
MemberId Core::MostUpToDateVoter() const {
  Voters others = config_.voters;
  EraseMember(&others, options_.id);
  MS_CHECK(!others.empty());
  return std::ranges::max(others, {}, [this](MemberId id) { return FindMatch(id); });
}

// A displaced directory does not count, because its responses cannot commit anything.
bool Core::QuorumActive() const {
  std::map<MemberId, bool> active;
  for (const auto& [id, progress] : progress_) {
    active[id] = id == options_.id || (progress.recent_active && Counts(id, progress.directory));
  }
  return MajorityVote(config_.voters, active) == VoteResult::kWon;
}

void Core::BroadcastHeartbeat() {
  for (const auto& [id, progress] : progress_) {
    if (id == options_.id) {
      continue;
    }
    Message heartbeat = Make(MessageType::kHeartbeat, id);
    // Cap the heartbeat's commit index at the follower's match index. Beyond the match index, the
    // follower may hold stale entries from an old leader, which must not be committed.
    heartbeat.commit = std::min(progress.match(), log_.committed());
    // The match index is valid only for the directory that has acknowledged it (see
    // HandleHeartbeat()).
    heartbeat.to_directory = progress.directory.id;
    // Every heartbeat carries the newest read ID, so that a lost one does not leave the reads
    // waiting.
    if (!reads_.rounds().empty()) {
      heartbeat.context = ReadRounds::ContextOf(reads_.last_id());
    }
    Send(std::move(heartbeat));
  }
}

// ---- Leader: appending proposals

ProposeResult Core::Propose(std::vector<Proposal> proposals) {
  MS_CHECK(!proposals.empty());
  if (role_ == Role::kLeader) {
    return AppendProposals(std::move(proposals));
  }
  if (leader_ == kNoMember) {
    return {.outcome = ProposeOutcome::kNoLeader};
  }
  Message forward = Make(MessageType::kProp, leader_);
  for (Proposal& proposal : proposals) {
    AddProposal(forward, std::move(proposal));
  }
  Send(std::move(forward));
  return {.outcome = ProposeOutcome::kForwarded};
}

ProposeResult Core::AppendProposals(std::vector<Proposal>&& proposals) {
  // New entries could keep the successor from ever catching up (Raft thesis 3.10).
  if (transferee_ != kNoMember) {
    return {.outcome = ProposeOutcome::kTransferring};
  }
  std::vector<Entry> entries;
  entries.reserve(proposals.size());
  for (Proposal& proposal : proposals) {
    entries.push_back({.type = proposal.type, .data = std::move(proposal.data)});
  }
  // Drop the proposals if they would push the size of the uncommitted entries over
  // `uncommitted_bytes_max`. There are two exceptions. Empty proposals are always accepted.
  // Proposals of any size are accepted if there is no backlog, so that an oversized batch is not
  // rejected forever.
  if (!HasRoomFor(PayloadBytes(entries))) {
    return {.outcome = ProposeOutcome::kTooMuchUncommitted};
  }
  const Index first = log_.last_index().Next();
  for (size_t i = 0; i < entries.size(); ++i) {
    if (!entries[i].is_conf_change()) {
      continue;
    }
    const Index checked_at = proposals[i].checked_at;
    // Two removals can each keep the quorum alone and lose it together. So a change is refused if
    // its proposer has checked it before the previous change. As in etcd, it becomes an empty
    // entry. A `checked_at` of 0 asks for no such test, as in a proposal from etcd.
    const bool check_is_current = checked_at == Index(0) || checked_at >= pending_conf_index_;
    if (ConfChangeFits(entries[i]) && check_is_current) {
      pending_conf_index_ = first + i;
    } else {
      entries[i] = Entry{};
    }
  }
  AppendOwn(std::move(entries));
  return {.outcome = ProposeOutcome::kAccepted,
          .first = first,
          .last = log_.last_index(),
          .term = term_};
}

// Returns true if the leader may append the configuration change in `entry`. Only one change may be
// pending at a time, so that the old and new majorities overlap (Raft thesis 4.1). A change that
// does not decode could be committed, but no member could apply it. MayChangeVotersTo() refuses a
// change that leaves a displaced voter without a majority of voters that hold their places. Only
// such a majority can give it its place, so the cluster would stop for good. A change that keeps
// the voters is always allowed, because a change of places is how a displaced voter comes to count
// again.
bool Core::ConfChangeFits(const Entry& entry) const {
  if (!DecodeChangeOf(entry).ok() || pending_conf_index_ > log_.applied()) {
    return false;
  }
  const Voters voters = VotersAfter(entry);
  return voters == config_.voters || MayChangeVotersTo(voters);
}

void Core::AppendOwn(std::vector<Entry>&& entries) {
  for (Entry& entry : entries) {
    entry.term = term_;
  }
  log_.Append(std::move(entries));
  MS_PLANT(kCountOwnEarly, FindProgress(options_.id)->MaybeUpdate(log_.last_index()));
  MS_PLANT(kCountOwnEarly, MaybeCommit());
  ScheduleSends(PendingSend::kIfNews);
}

// ---- Leader: sending entries

void Core::ScheduleSends(PendingSend send) {
  for (auto& [id, progress] : progress_) {
    if (id != options_.id) {
      Raise(&progress.pending_send, send);
    }
  }
}

void Core::FlushAppends() {
  for (auto& [id, progress] : progress_) {
    FlushPeer(id, &progress);
  }
}

void Core::FlushPeer(MemberId id, Progress* progress) {
  const PendingSend send = std::exchange(progress->pending_send, PendingSend::kNone);
  if (send == PendingSend::kNone) {
    return;
  }
  bool even_empty = send == PendingSend::kAlways;
  while (SendAppend(id, progress, even_empty)) {
    even_empty = false;
  }
}

bool Core::SendAppend(MemberId id, Progress* progress, bool even_empty) {
  // A paused follower has yet to respond to a probe, a snapshot or a full window, and more messages
  // would only queue up behind it. While a WAL read or a snapshot is being prepared, going on would
  // request it a second time.
  if (progress->paused() || progress->log_requested || progress->snapshot_requested) {
    return false;
  }
  const Index previous = progress->next().Prev();
  // An append message must name the term of the entry before it, and that entry is compacted.
  if (!log_.TermAt(previous)) {
    RequestSnapshot(id, progress);
    return false;
  }
  const bool replicating = progress->state() == ProgressState::kReplicate;
  // With a full window or an unanswered probe, more entries would only queue up behind those in
  // flight. An empty message still finds out whether they have arrived.
  bool entries_ready = progress->next() <= log_.last_index() && !progress->window().full() &&
                       !progress->probe_in_flight();
  if (entries_ready && progress->next() < log_.memory_begin()) {
    if (replicating) {
      RequestLogRead(id, progress);
      return false;
    }
    // The entries to send are no longer in memory, but the leader is only probing how much of the
    // log the follower has. An empty append message is enough for a probe, so do not read the
    // entries from the WAL.
    entries_ready = false;
  }
  if (entries_ready) {
    SendEntries(id, progress, log_.Read(progress->next(), options_.message_bytes_max));
    return true;
  }
  // Without a message of its own, a new commit index would wait for the next heartbeat, and so
  // would the follower's clients. The follower can commit only up to `previous`, and only if its
  // log matches, which is unknown during a probe.
  const bool commit_news =
      replicating && progress->commit_sent() < std::min(log_.committed(), previous);
  if (even_empty || commit_news) {
    SendEntries(id, progress, {});
  }
  return false;
}

void Core::SendEntries(MemberId id, Progress* progress, std::vector<Entry>&& entries) {
  Message append = Make(MessageType::kApp, id);
  append.index = progress->previous();
  append.log_term = *log_.TermAt(append.index);
  append.commit = log_.committed();
  append.entries = std::move(entries);
  progress->Sent(append.entries.size(), PayloadBytes(append.entries), append.commit);
  Send(std::move(append));
}

void Core::RequestLogRead(MemberId id, Progress* progress) {
  // One read fetches up to four messages. More would save trips to the WAL, but hold more memory.
  // Entries beyond the free part of the window could not be sent, and would be read again.
  progress->log_requested = true;
  log_requests_.push_back(
      {.reader = id,
       .first = progress->next(),
       .end = log_.memory_begin(),
       .bytes_max = std::min(4 * options_.message_bytes_max, progress->window().bytes_free())});
}

void Core::RequestSnapshot(MemberId id, Progress* progress) {
  // Request a snapshot only for a follower that has responded recently, because creating a snapshot
  // for an unreachable follower would be wasted work. If that follower comes back, its next
  // response triggers the request.
  if (progress->recent_active) {
    progress->snapshot_requested = true;
    snapshot_requests_.push_back(id);
  }
}

void Core::LoadedForPeer(const LogRequest& request, std::vector<Entry>&& entries) {
  Progress* progress = FindProgress(request.reader);
  if (progress == nullptr || !std::exchange(progress->log_requested, false)) {
    return;
  }
  Raise(&progress->pending_send, PendingSend::kIfNews);
  // The follower's state may have changed during the read. SendAppend() then asks again if needed.
  const bool still_next =
      progress->state() == ProgressState::kReplicate && progress->next() == request.first;
  const bool may_send = !progress->paused() && !progress->window().full();
  if (!still_next || !may_send) {
    return;
  }
  // A compaction during the read may have removed the entry that an append message must name. An
  // empty result means that the WAL could not be read. Only a snapshot helps in either case.
  if (entries.empty() || !log_.TermAt(request.first.Prev())) {
    RequestSnapshot(request.reader, progress);
    return;
  }
  std::vector<Entry> chunk;
  size_t bytes = 0;
  for (Entry& entry : entries) {
    // Stop at the first entry from the WAL that does not match the current Raft log. The log may
    // have changed while the WAL was being read.
    if (entry.index != progress->next() + chunk.size() || !log_.Matches(entry.id())) {
      break;
    }
    if (!chunk.empty() && bytes + entry.data.size() > options_.message_bytes_max) {
      SendEntries(request.reader, progress, std::exchange(chunk, {}));
      bytes = 0;
      if (progress->paused()) {
        return;
      }
    }
    bytes += entry.data.size();
    chunk.push_back(std::move(entry));
  }
  if (!chunk.empty()) {
    SendEntries(request.reader, progress, std::move(chunk));
  }
}

// ---- Leader: handling responses

Progress* Core::FindProgress(MemberId id) {
  const auto at = progress_.find(id);
  return at == progress_.end() ? nullptr : &at->second;
}

// A displaced directory counts as having no entries. It may have forgotten a vote in a later term,
// and would help a deposed leader to commit.
Index Core::FindMatch(MemberId id) const {
  const auto at = progress_.find(id);
  return at != progress_.end() && Counts(id, at->second.directory) ? at->second.match() : Index(0);
}

void Core::HandleAppendResponse(const Message& message) {
  // AcceptResponse() (places.cc) drops the response of a non-member, and that of a displaced
  // directory while the holder is active. It resets the Progress if the sender's directory has
  // changed, or the new directory would count for entries that only the old one had.
  Progress* progress = AcceptResponse(message);
  if (progress == nullptr) {
    return;
  }
  if (message.reject) {
    HandleRejection(message, progress);
    return;
  }
  // A response that only repeats the match index answers a probe only if the probe was sent at that
  // index. In particular, a follower answers a delayed message of an earlier term with index 0.
  // Replicating from there would send a snapshot to a follower that lacks nothing.
  const bool probe_acknowledged = progress->state() == ProgressState::kProbe &&
                                  progress->match() == message.index &&
                                  progress->next() == message.index.Next();
  // An index beyond the end of the log was never sent, and must not become a match index.
  if (message.index > log_.last_index() ||
      (!progress->MaybeUpdate(message.index) && !probe_acknowledged)) {
    return;
  }
  if (progress->state() == ProgressState::kProbe) {
    progress->BecomeReplicate();
  } else if (progress->state() == ProgressState::kSnapshot &&
             progress->match().Next() >= log_.first_index()) {
    // The follower was waiting for a snapshot, but the leader's log has all entries that the
    // follower still lacks. Resume normal replication, even if the snapshot has not arrived yet.
    progress->BecomeReplicate();
  }
  Raise(&progress->pending_send, PendingSend::kIfNews);
  MaybeCommit();
  MaybeFinishTransfer(message.from, *progress);
}

void Core::HandleRejection(const Message& message, Progress* progress) {
  // The follower rejected an append, so choose an earlier index to try. Its response says that its
  // entries up to `reject_hint` have terms of at most `log_term`. The leader's entries with higher
  // terms cannot match those entries, so skip them. The search then takes about one round trip per
  // term instead of one per entry (Raft paper 5.3). A `log_term` of 0 means that the follower does
  // not know the term, so it rules out no entry.
  Index hint = message.reject_hint;
  if (message.log_term > Term(0)) {
    hint = log_.LastNotAbove(hint, message.log_term).index;
  }
  // An outdated rejection is ignored, or entries that have arrived since would be sent again.
  if (!progress->MaybeDecrease(message.index, hint)) {
    return;
  }
  if (progress->state() == ProgressState::kReplicate) {
    progress->BecomeProbe();
  }
  Raise(&progress->pending_send, PendingSend::kAlways);
}

void Core::HandleHeartbeatResponse(const Message& message) {
  Progress* progress = AcceptResponse(message);
  if (progress == nullptr) {
    return;
  }
  const bool behind =
      progress->match() < log_.last_index() || progress->state() == ProgressState::kProbe;
  if (behind && !std::exchange(progress->retried, true)) {
    // Send another append message, even an empty one, because the follower may be behind and
    // earlier messages may have been lost. If the follower lacks entries, its rejection makes the
    // leader resend them. Once per heartbeat interval is enough, however many reads there are. A
    // follower in the probe state gets one even if it has all entries, because only a response ends
    // that state.
    progress->Resume();
    Raise(&progress->pending_send, PendingSend::kAlways);
  }
  // A displaced directory may have forgotten a later term, and would confirm a deposed leader.
  if (Counts(message.from, message.directory) && reads_.Ack(message.from, message.context)) {
    MaybeFinishRound();
  }
}

void Core::MaybeCommit() {
  const Index quorum = MajorityIndex(config_.voters, [this](MemberId id) { return FindMatch(id); });
  if (quorum <= log_.committed()) {
    return;
  }
  // Commit by counting replicas only for an entry of the current term. An entry from an earlier
  // term can still be overwritten even if a majority stores it. Such entries become committed
  // indirectly, together with a later entry (Raft paper 5.4.2 and figure 8).
  bool in_own_term = log_.TermAt(quorum) == term_;
  MS_PLANT(kCommitOldTerm, in_own_term = true);
  if (in_own_term) {
    log_.CommitTo(quorum);
    ScheduleSends(PendingSend::kIfNews);
  }
}

// ---- Leadership transfer, snapshots and transport reports

void Core::TransferLeader(MemberId to) {
  if (role_ == Role::kLeader) {
    HandleTransfer(to);
  } else if (leader_ != kNoMember) {
    Message request = Make(MessageType::kTransferLeader, leader_);
    request.from = to;  // As in etcd, the `from` field names the new leader.
    Send(std::move(request));
  }
}

void Core::HandleTransfer(MemberId to) {
  Progress* progress = FindProgress(to);
  // MaySucceed() is false for a non-member, a learner and a displaced directory. They cannot win an
  // election, so a transfer would only block proposals. A repeated request must not restart the
  // timer, or proposals could stay blocked forever. A request for another eligible member ends the
  // transfer in progress, as in etcd.
  if (!MaySucceed(to) || to == transferee_) {
    return;
  }
  transferee_ = kNoMember;
  if (to == options_.id) {
    return;
  }
  // Restart the timer, so that the transfer has a full election timeout before TickLeader()
  // abandons it.
  election_elapsed_ = 0;
  transferee_ = to;
  Raise(&progress->pending_send, PendingSend::kIfNews);
  MaybeFinishTransfer(to, *progress);
}

void Core::MaybeFinishTransfer(MemberId id, const Progress& progress) {
  // A successor that lacks entries could lose the election, after its new term has deposed this
  // leader.
  if (id == transferee_ && progress.match() == log_.last_index()) {
    Send(Make(MessageType::kTimeoutNow, id));
  }
}

void Core::SendSnapshot(MemberId to, Snapshot snapshot) {
  Progress* progress = FindProgress(to);
  if (progress == nullptr || !std::exchange(progress->snapshot_requested, false)) {
    return;
  }
  MS_CHECK(snapshot.meta.index > Index(0) && snapshot.meta.index <= log_.applied());
  progress->BecomeSnapshot(snapshot.meta.index);
  Message message = Make(MessageType::kSnap, to);
  message.snapshot = std::move(snapshot);
  Send(std::move(message));
}

void Core::ReportSnapshot(MemberId peer, bool ok) {
  Progress* progress = FindProgress(peer);
  if (progress == nullptr) {
    return;
  }
  if (progress->snapshot_requested) {
    // Core has asked its caller to create a snapshot for this peer, but has not received it through
    // SendSnapshot() yet. If `ok` is false, the caller could not create the snapshot, so clear the
    // request. The peer's next heartbeat response then triggers a new request. If `ok` is true, the
    // report concerns an earlier snapshot, and the request stays. The pause keeps a failing request
    // from being repeated in a busy loop.
    progress->snapshot_requested = ok;
    progress->Pause();
  } else if (progress->state() == ProgressState::kSnapshot) {
    // The snapshot transfer has ended, so return to the probe state and pause until the follower
    // responds. After a successful transfer, probing starts at the snapshot's index. After a
    // failure, probing starts at the old match index.
    ok ? progress->BecomeProbe() : progress->SnapshotFailed();
    progress->Pause();
  }
}

void Core::ReportUnreachable(MemberId peer) {
  Progress* progress = FindProgress(peer);
  // Append messages in flight to the peer were probably lost. Stop pipelining, and probe to find
  // out which entries the peer has. The snapshot state is left to ReportSnapshot(), or a second
  // snapshot would start beside the first. The leader's own Progress is never probed.
  if (progress != nullptr && progress->state() == ProgressState::kReplicate &&
      peer != options_.id) {
    progress->BecomeProbe();
  }
}

void Core::ReportRelayed(MemberId peer, bool relayed) {
  if (Progress* progress = FindProgress(peer)) {
    // A large window would hold up the relay's own appends on the shared connection. With two
    // messages, one travels while the other is being acknowledged.
    progress->LimitWindow(relayed ? 2 * options_.message_bytes_max : options_.inflight_bytes_max);
  }
}

void Core::ReportConnected(MemberId peer) {
  // Messages on the previous connection may be lost. Repeating them now saves waiting for a timer.
  if (peer == leader_) {
    RepeatReadIndex();
  }
  Progress* progress = FindProgress(peer);
  if (progress != nullptr && progress->state() == ProgressState::kProbe) {
    progress->Resume();
    Raise(&progress->pending_send, PendingSend::kAlways);
  }
}

// ---- Follower

// Returns true if an append message conflicts with an entry that this member has committed. Raft
// guarantees that a leader has all committed entries (Raft paper 5.4), so such a conflict means
// that a majority has lost data.
//
// One comparison is enough: the last entry of the message that is at or below the local commit
// index. If that entry matches, all earlier entries match too (Log Matching property).
bool Core::ContradictsCommitted(const Message& append) const {
  if (append.index > log_.committed()) {
    return false;
  }
  const size_t covered = std::min<size_t>(append.entries.size(), log_.committed() - append.index);
  const EntryId theirs =
      covered == 0 ? EntryId{append.log_term, append.index} : append.entries[covered - 1].id();
  const std::optional<Term> ours = log_.TermAt(theirs.index);
  // The logs conflict if the leader's entry (`theirs`) and this member's entry have different
  // terms. If this member has compacted its entry, the exact term (`ours`) is unknown. Terms never
  // decrease along a log, so that term was at most the term of the last compacted entry. Only a
  // higher term from the leader then proves a conflict. A term of 0 means "unknown" and proves
  // nothing.
  const Term bound = ours.value_or(log_.compacted().term);
  const bool terms_are_known = bound != Term(0) && theirs.term != Term(0);
  return terms_are_known && (ours ? theirs.term != bound : theirs.term > bound);
}

void Core::HandleAppend(Message&& message) {
  if (!AreInOrder(message)) {
    return;
  }
  // A conflict stops this member (Output::conflict). Following the leader would hide the loss of a
  // committed write.
  if (ContradictsCommitted(message)) {
    conflict_ = Conflict::kHistoryDiffers;
    return;
  }
  Message response = Make(MessageType::kAppResp, message.from);
  if (message.index < log_.committed()) {
    // The message starts below this member's commit index. Ignore its entries and acknowledge the
    // commit index, so that the leader continues from there. This is safe because a leader's log
    // contains every committed entry (Leader Completeness). Comparing the entries could fail,
    // because this member may have compacted them.
    response.index = log_.committed();
    SendAfterPersist(std::move(response));
    return;
  }
  const Index last_new = message.index + message.entries.size();
  if (log_.MaybeAppend({message.log_term, message.index}, std::move(message.entries))) {
    // Commit only up to the last entry of this message. Later entries in this log have not been
    // checked against the leader's log (Raft paper, figure 2).
    const Index committed_before = log_.committed();
    log_.CommitTo(std::min(message.commit, last_new));
    // A message that only advances the commit index needs no response, because the response would
    // repeat the previous one. A leader's probe looks the same, but must get a response. Probes
    // follow a heartbeat or a broken connection, so both of those clear `acknowledged_`.
    const EntryId acknowledged{term_, last_new};
    const bool repeats_response = std::exchange(acknowledged_, acknowledged) == acknowledged;
    const bool only_commits = log_.committed() != committed_before && last_new == message.index;
    if (!repeats_response || !only_commits) {
      response.index = last_new;
      SendAfterPersist(std::move(response));
    }
    return;
  }
  // The hint skips the entries whose terms are too high to match (see HandleRejection()). A
  // rejection promises nothing, so it need not wait for the WAL.
  const EntryId hint = log_.LastNotAbove(message.index, message.log_term);
  response.index = message.index;
  response.reject = true;
  response.reject_hint = hint.index;
  response.log_term = hint.term;
  Send(std::move(response));
}

void Core::HandleHeartbeat(const Message& message) {
  acknowledged_ = {};
  // A commit index that was meant for another directory of this member says nothing about this log.
  // Up to that index, this log may hold other entries, which would be applied without being
  // committed. If the leader or this member has no directory ID, there is nothing to compare, and
  // the index is trusted as in etcd.
  const bool is_for_other = message.directory.id != 0 && options_.directory != 0 &&
                            message.to_directory != options_.directory;
  const Index commit = is_for_other ? Index(0) : message.commit;
  // Detect whether this member has lost entries. The leader caps a heartbeat's commit index at the
  // last index that this member has acknowledged. A log that ends before the commit index has
  // therefore lost acknowledged entries.
  if (commit > log_.last_index()) {
    conflict_ = Conflict::kLogIsOlder;
    return;
  }
  log_.CommitTo(commit);
  Message response = Make(MessageType::kHeartbeatResp, message.from);
  response.context = message.context;
  Send(std::move(response));
}

void Core::HandleSnapshot(Message&& message) {
  if (!message.snapshot) {
    return;
  }
  const bool restored = Restore(*std::move(message.snapshot));
  Message response = Make(MessageType::kAppResp, message.from);
  // Respond even to an unused snapshot, so that the leader resumes its appends. Only the committed
  // entries are then known to match the leader's log.
  response.index = restored ? log_.last_index() : log_.committed();
  SendAfterPersist(std::move(response));
}

bool Core::Restore(Snapshot&& snapshot) {
  const SnapshotMeta& meta = snapshot.meta;
  // An outdated snapshot would take back committed entries.
  if (meta.index <= log_.committed()) {
    return false;
  }
  // Refuse a snapshot that lacks this member, such as one from before it was added. This only
  // mirrors a defensive check in etcd. An invalid configuration would break the counting of
  // majorities.
  StatusOr<ConfState> config = CheckedConfState(meta.conf_state);
  if (!config.ok() || !IsMember(*config, options_.id)) {
    return false;
  }
  // If the log already contains the snapshot's last entry, ignore the snapshot and only advance the
  // commit index. By Raft's Log Matching property, the log also has all earlier entries. Installing
  // the snapshot would discard the later entries, which this member may have acknowledged.
  if (log_.Matches(meta.id())) {
    log_.CommitTo(meta.index);
    return false;
  }
  log_.Restore(meta);
  // The snapshot includes the entries that were read back, or are being read, to be applied.
  loaded_.clear();
  apply_log_requested_ = false;
  config_index_ = meta.index;
  SetConfig(*std::move(config));
  snapshot_ = std::move(snapshot);
  return true;
}

bool Core::HasRoomFor(size_t bytes) const {
  // Measure the backlog as the uncommitted bytes or the bytes not yet synced to the leader's WAL,
  // whichever is larger. Entries of both kinds must stay in memory. The unsynced bytes can be
  // larger if the followers' disks are faster than the leader's.
  const size_t before = std::max(log_.uncommitted_bytes(), log_.unpersisted_bytes());
  return bytes == 0 || before == 0 || before + bytes <= options_.uncommitted_bytes_max;
}

}  // namespace mainstay::raft
