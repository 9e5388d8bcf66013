#include "replication/raft_driver.h"

#include <algorithm>
#include <utility>

#include "common/check.h"
#include "common/coding.h"
#include "common/log.h"
#include "raft/codec.h"
#include "replication/snapshot_image.h"
#include "request/entry_codec.h"

namespace mainstay::server {
namespace {

// Proposals given to the core at once: enough to fill a sync, not so many that one round takes
// long.
constexpr size_t kProposeBatchMax = 8192;
// If the driver is late by more ticks than this, it skips them: after a pause of the whole process,
// a burst of ticks would end leader leases that could not be renewed.
constexpr int kRaftTicksLateMax = 1;
// So many requests and messages take some microseconds.
constexpr size_t kShortMax = 8;

}  // namespace

RaftDriver::RaftDriver(Params params)
    : options_(params.options),
      clock_(params.clock),
      shared_(params.shared),
      wal_(params.wal),
      apply_(params.apply),
      peers_(params.peers),
      need_snapshot_(std::move(params.need_snapshot)),
      on_conflict_(std::move(params.on_conflict)),
      log_(params.log),
      pool_(params.pool),
      self_(params.core.id),
      tick_(params.options.heartbeat),
      core_(params.core, params.initial),
      conf_state_(params.initial.conf_state),
      next_tick_(params.clock.Now()),
      last_applied_(params.initial.applied.value()),
      compacted_to_(params.initial.compacted.index.value()),
      has_leader_(params.metrics.AddGauge(
          "etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.")),
      is_leader_(
          params.metrics.AddGauge("etcd_server_is_leader",
                                  "Whether or not this member is a leader. 1 if is, 0 otherwise.")),
      leader_changes_(params.metrics.AddCounter("etcd_server_leader_changes_seen_total",
                                                "The number of leader changes seen.")),
      committed_total_(
          params.metrics.AddGauge("etcd_server_proposals_committed_total",
                                  "The total number of consensus proposals committed.")),
      pending_total_(params.metrics.AddGauge("etcd_server_proposals_pending",
                                             "The current number of pending proposals to commit.")),
      failed_total_(params.metrics.AddCounter("etcd_server_proposals_failed_total",
                                              "The total number of failed proposals seen.")),
      slow_reads_(params.metrics.AddCounter(
          "etcd_server_slow_read_indexes_total",
          "The total number of pending read indexes not in sync with leader's or "
          "timed out read index requests.")),
      failed_reads_(params.metrics.AddCounter("etcd_server_read_indexes_failed_total",
                                              "The total number of failed read indexes seen.")) {
  shared_.leaderless_since_ns.store(clock_.Now().count());
  soft_.term = params.initial.hard_state.term;
  shared_.term.store(soft_.term.value());
  shared_.commit_index.store(core_.commit_index().value());
}

// ---- other threads

size_t RaftDriver::Propose(std::span<PendingProposal> proposals) {
  bool first = false;
  const size_t taken = proposals_.TryPushSome(proposals, &first);
  if (taken > 0 && first) {
    shared_.raft.Wake();
  }
  return taken;
}

bool RaftDriver::Read(PendingRead read) {
  using enum ReadQueue::PushResult;
  switch (reads_.TryPush(std::move(read))) {
    case kFull:
      return false;
    case kPushedFirst:
      shared_.raft.Wake();
      return true;
    case kPushed:
      return true;
  }
  return true;
}

void RaftDriver::Configure(ConfRequest request) {
  MS_CHECK(conf_requests_.TryPush(std::move(request)) ==
           BoundedQueue<ConfRequest>::PushResult::kPushedFirst);
  shared_.raft.Wake();
}

std::optional<StatusOr<raft::ConfState>> RaftDriver::TakeConfAnswer() {
  std::vector<StatusOr<raft::ConfState>> answers;
  if (!conf_answers_.PopAll(&answers)) {
    return std::nullopt;
  }
  return std::move(answers.front());
}

void RaftDriver::CompactLog(Index index) {
  compact_to_.store(index.value());
  shared_.raft.Wake();
}

void RaftDriver::SendSnapshot(OutgoingSnapshot snapshot) {
  outgoing_.Push(std::move(snapshot));
  shared_.raft.Wake();
}

void RaftDriver::InstallSnapshot(IncomingSnapshot snapshot) {
  incoming_.Push(std::move(snapshot));
  shared_.raft.Wake();
}

bool RaftDriver::Step(raft::Message message) {
  if (message.type == raft::MessageType::kSnap) {
    MS_LOG(kWarn, "dropping a snapshot that came without its image")
        .Hex("from", message.from.value());
    return true;
  }
  using enum BoundedQueue<raft::Message>::PushResult;
  const auto result = messages_.TryPush(std::move(message));
  if (result == kPushedFirst) {
    shared_.raft.Wake();
  }
  return result != kFull;
}

void RaftDriver::Report(PeerReport report) {
  using enum BoundedQueue<PeerReport>::PushResult;
  const auto result = report.kind == PeerReport::Kind::kUnreachable
                          ? reports_.TryPush(std::move(report))
                          : reports_.Push(std::move(report));
  if (result == kPushedFirst) {
    shared_.raft.Wake();
  }
}

// ---- the loop

MonoTime RaftDriver::NextWake() const {
  return next_tick_;
}

Cost RaftDriver::cost() const {
  return proposals_.size() + reads_.size() + messages_.size() <= kShortMax ? Cost::kCpuOnly
                                                                           : Cost::kUnbounded;
}

bool RaftDriver::RunOnce() {
  if (shared_.fatal.raised()) {
    return false;
  }
  core_.SetMayLead(shared_.repair.may_lead_and_apply());
  if (shared_.repair.log() == LogPhase::kMissing && !core_.recovering()) {
    core_.BeginRecovery();
  }
  bool any = Tick(clock_.Now());
  any = PollPersisted() || any;
  any = FinishSwitch() || any;
  any = PollApplied() || any;
  any = DrainReports() || any;
  any = DrainMessages() || any;
  any = DrainIncoming() || any;
  any = DrainOutgoing() || any;
  any = DrainLogReads() || any;
  any = DrainTransfers() || any;
  any = DrainLearnerChecks() || any;
  any = DrainProposals() || any;
  any = DrainReads() || any;
  while (core_.HasOutput()) {
    HandleOutput(core_.TakeOutput());
    any = true;
  }
  FlushToApply();
  images_.clear();  // of those that the core did not want to send
  if (any) {
    replies_.Flush();
    UpdateGauges();
  }
  return any;
}

bool RaftDriver::Tick(MonoTime now) {
  if (now < next_tick_) {
    return false;
  }
  const auto late = (now - next_tick_) / tick_;
  if (late > kRaftTicksLateMax) {
    next_tick_ = now;
    shared_.leadership_unconfirmed_until_ns.store((now + options_.deposed_leader_max()).count());
  }
  next_tick_ += tick_;
  shared_.last_tick_ns.store(now.count());
  core_.Tick();
  if (std::exchange(wal_is_behind_, false)) {
    shared_.wal.Wake();
  }
  CampaignIfAlone();
  for (const raft::LogRequest& request : std::exchange(log_reads_refused_, {})) {
    ReadLog(request);
  }
  Expire(now);
  RetryConf();
  retry_held_ = !held_.empty();  // a transfer that this member did not begin may have ended
  return true;
}

bool RaftDriver::SoleVoter() const {
  return conf_state_.voters.size() == 1 && conf_state_.voters.front() == self_ &&
         conf_state_.voters_outgoing.empty();
}

// A sole voter need not wait for an election timeout (etcd forwards its ticks instead). For
// clusters see MaybeShortenElectionTimeout().
void RaftDriver::CampaignIfAlone() {
  if (options_.initial_election_tick_advance && SoleVoter() &&
      core_.role() == raft::Role::kFollower) {
    core_.Campaign();
  }
}

bool RaftDriver::PollPersisted() {
  const uint64_t seq = shared_.persisted_seq.load(std::memory_order_acquire);
  if (seq == last_persisted_seq_) {
    return false;
  }
  last_persisted_seq_ = seq;
  // Before anything that the core hands out behind it.
  while (!installing_.empty() && installing_.front().seq <= seq) {
    InstallBehind(std::move(installing_.front().prepared));
    installing_.pop_front();
  }
  core_.Persisted(seq);
  return true;
}

bool RaftDriver::PollApplied() {
  bool any = false;
  std::vector<ConfRequest> requests;
  if (conf_requests_.PopAll(&requests)) {
    // A second voter may soon decide without us: from here on reads ask again.
    shared_.inline_reads_from.store(0);
    StatusOr<raft::ConfState> state =
        core_.ApplyConfChange(requests.front().index, requests.front().change);
    if (state.ok()) {
      conf_state_ = *state;
    }
    conf_answers_.Push(std::move(state));
    shared_.apply.Wake();
    any = true;
  }
  const uint64_t applied = shared_.applied_index.load(std::memory_order_acquire);
  if (applied > last_applied_) {
    last_applied_ = applied;
    const bool was_recovering = core_.recovering();
    core_.AppliedTo(Index(applied));
    if (was_recovering && !core_.recovering()) {
      shared_.repair.Advance(RepairEvent::kLogCaughtUp);
    }
    // Possible now, if a configuration change was all that stood in the way (the first start of a
    // member).
    CampaignIfAlone();
    MaybeShortenElectionTimeout();
    any = true;
  }
  const uint64_t compact = compact_to_.load(std::memory_order_acquire);
  if (compact > compacted_to_ && compact <= last_applied_) {
    compacted_to_ = compact;
    core_.CompactLog(Index(compact));
    any = true;
  }
  return any;
}

bool RaftDriver::DrainMessages() {
  std::vector<raft::Message> messages;
  if (!messages_.PopAll(&messages)) {
    return false;
  }
  for (raft::Message& message : messages) {
    StepOrPark(std::move(message));
  }
  return true;
}

bool RaftDriver::DrainReports() {
  std::vector<PeerReport> reports;
  if (!reports_.PopAll(&reports)) {
    return false;
  }
  for (const PeerReport& report : reports) {
    using enum PeerReport::Kind;
    switch (report.kind) {
      case kUnreachable:
        core_.ReportUnreachable(report.peer);
        break;
      case kConnected:
        core_.ReportConnected(report.peer);
        MaybeShortenElectionTimeout();
        break;
      case kDisconnected:
        core_.ReportDisconnected(report.peer);
        break;
      case kSnapshotSent:
      case kSnapshotFailed:
        core_.ReportSnapshot(report.peer, report.kind == kSnapshotSent);
        break;
    }
  }
  return true;
}

// ---- proposals

bool RaftDriver::DrainProposals() {
  bool any = false;
  // While the core takes nothing, proposals stay in the inbox: it is what bounds them.
  if (held_.empty()) {
    any = proposals_.PopAll(&popped_proposals_);
    held_.swap(popped_proposals_);
    retry_held_ = any;
  }
  if (retry_held_ && !held_.empty()) {
    TryPropose();
    any = true;
  }
  return any;
}

void RaftDriver::RefuseFenced() {
  std::erase_if(held_, [&](const PendingProposal& p) {
    const bool fits = p.only_term == Term(0) ||
                      (core_.role() == raft::Role::kLeader && core_.term() == p.only_term);
    if (!fits) {
      replies_.Fail(p.waiter.reply_to, Error::kNotLeader);
    }
    return !fits;
  });
}

void RaftDriver::TryPropose() {
  retry_held_ = false;
  RefuseFenced();
  size_t done = 0;
  while (done < held_.size()) {
    const size_t count = std::min(held_.size() - done, kProposeBatchMax);
    std::vector<raft::Proposal> batch;
    batch.reserve(count);
    for (size_t i = 0; i < count; ++i) {
      batch.push_back({held_[done + i].type, held_[done + i].data});
    }
    const raft::ProposeResult result = core_.Propose(std::move(batch));
    if (result.outcome != raft::ProposeOutcome::kAccepted &&
        result.outcome != raft::ProposeOutcome::kForwarded) {
      break;  // tried again when the leader is known, or when something was committed; else the
              // deadline ends it
    }
    for (size_t i = 0; i < count; ++i) {
      if (const Waiter& waiter = held_[done + i].waiter; waiter.id != 0) {
        waiters_.Add(waiter);  // 0: parked for another member, where its client waits
        NoteConfProposed(held_[done + i]);
      }
    }
    done += count;
  }
  held_.erase(held_.begin(), held_.begin() + static_cast<std::ptrdiff_t>(done));
}

// A member without a leader for an election timeout is probably cut off, and fails requests so that
// clients try another one. Before the first leader is seen, all requests wait.
std::chrono::nanoseconds RaftDriver::LeaderlessFor(MonoTime now) const {
  return seen_leader_ && soft_.leader == raft::kNoMember
             ? now - MonoTime{shared_.leaderless_since_ns.load()}
             : std::chrono::nanoseconds(0);
}

// A proposal that was forwarded to the old leader may be lost without notice. If it is in the log,
// it stands before the first entry of the new term. An election timeout after that entry is
// committed, the proposal fails as timed out, since it may still arrive.
void RaftDriver::SettleLeaderChange(MonoTime now) {
  if (!leader_changed_ || soft_.leader == raft::kNoMember || last_committed_term_ != soft_.term ||
      now - leader_since_ < options_.election_timeout) {
    return;
  }
  leader_changed_ = false;
  std::vector<Waiter> lost;
  waiters_.TakeStartedBefore(leader_since_, &lost);
  for (const Waiter& waiter : lost) {
    failed_total_.Add();
    ForgetConf(waiter.id);
    replies_.Fail(waiter.reply_to, Error::kTimeoutDueToLeaderFail);
  }
}

void RaftDriver::Expire(MonoTime now) {
  SettleLeaderChange(now);
  const bool cut_off = LeaderlessFor(now) >= options_.election_timeout;
  std::vector<Waiter> expired;
  // What is in the log may still come: it is given the time of one more election.
  if (LeaderlessFor(now) >= 2 * options_.election_timeout) {
    waiters_.TakeAll(&expired);
  } else {
    waiters_.TakeExpired(now, &expired);
  }
  for (const Waiter& waiter : expired) {
    failed_total_.Add();
    ForgetConf(waiter.id);
    replies_.Fail(waiter.reply_to, TimeoutError(waiter));
  }
  if (held_.empty()) {
    ExpireReads(now);
    return;
  }
  std::erase_if(held_, [&](const PendingProposal& p) {
    if (p.waiter.deadline > now && !cut_off) {
      return false;
    }
    failed_total_.Add();
    replies_.Fail(p.waiter.reply_to, cut_off ? Error::kNoLeader : Error::kContextDeadlineExceeded);
    return true;
  });
  ExpireReads(now);
}

// The checks are in etcd's order (server/etcdserver/server.go, parseProposeCtxErr).
Error RaftDriver::TimeoutError(const Waiter& waiter) const {
  const MonoTime lost_from = led_since_ - 2 * options_.election_timeout;
  if (led_since_ != MonoTime{0} && waiter.started > lost_from && waiter.started < led_since_) {
    return Error::kTimeoutDueToLeaderFail;
  }
  return ConnectedSince(waiter.started) ? Error::kTimeout : Error::kTimeoutDueToConnectionLost;
}

// The leader to a quorum, all others to the leader, without a break.
bool RaftDriver::ConnectedSince(MonoTime since) const {
  if (peers_ == nullptr) {
    return true;
  }
  if (soft_.role != raft::Role::kLeader) {
    return peers_->ActiveSince(soft_.leader) <= since;
  }
  return QuorumConnectedSince(since);
}

bool RaftDriver::QuorumConnectedSince(MonoTime since) const {
  const auto connected =
      std::count_if(conf_state_.voters.begin(), conf_state_.voters.end(),
                    [&](MemberId id) { return id == self_ || peers_->ActiveSince(id) <= since; });
  return static_cast<size_t>(connected) > conf_state_.voters.size() / 2;
}

// ---- carrying out

void RaftDriver::HandleOutput(raft::Output output) {
  if (output.conflict) {
    shared_.fatal.Raise(on_conflict_(*output.conflict));
  }
  if (shared_.fatal.raised()) {
    return;
  }
  // This comes before any message leaves. Other members can commit and answer an entry long before
  // this member's own disk lets it be applied here.
  shared_.commit_index.store(core_.commit_index().value(), std::memory_order_release);
  if (output.soft_state) {
    HandleSoftState(*output.soft_state);
  }
  if (!output.messages.empty() && peers_ != nullptr) {
    HandleMessages(std::move(output.messages));
  }
  if (output.persist_seq != 0) {
    HandlePersist(output);
  }
  if (!output.committed.empty()) {
    HandleCommitted(output.committed);
  }
  HandleReads(output.reads);
  for (const raft::LogRequest& request : output.log_requests) {
    ReadLog(request);
  }
  for (const MemberId peer : output.snapshot_requests) {
    if (need_snapshot_) {
      need_snapshot_(peer);
    } else {
      core_.ReportSnapshot(peer, false);
    }
  }
  FlushToApply();
}

// For those who are woken, and ask whether a request is alone. Other members' requests have no
// waiters here.
void RaftDriver::NoteWaiting(size_t at_least) {
  shared_.proposals_waiting.store(std::max(waiters_.size() + held_.size(), at_least));
}

void RaftDriver::FlushToApply() {
  if (!to_apply_.empty()) {
    NoteWaiting(0);
    apply_.PushAll(&to_apply_);
    shared_.apply.Wake();
  }
}

void RaftDriver::HandleMessages(std::vector<raft::Message> messages) {
  if (!images_.empty()) {
    std::erase_if(messages, [this](raft::Message& message) {
      if (message.type != raft::MessageType::kSnap) {
        return false;
      }
      const auto image = images_.find(message.to);
      MS_CHECK(image != images_.end());
      MS_LOG(kInfo, "sending a snapshot")
          .Hex("to", message.to.value())
          .Unsigned("snapshot-index", message.snapshot->meta.index.value());
      peers_->SendSnapshot(std::move(message), std::move(image->second));
      images_.erase(image);
      return true;
    });
  }
  if (!messages.empty()) {
    peers_->Send(std::move(messages));
  }
}

void RaftDriver::HandlePersist(raft::Output& output) {
  if (output.hard_state) {
    committed_total_.Set(static_cast<double>(output.hard_state->commit.value()));
  }
  WalItem item;
  item.seq = output.persist_seq;
  item.entries = std::move(output.entries);
  item.hard_state = output.hard_state;
  item.must_sync = output.must_sync;
  if (output.snapshot) {
    MS_CHECK(offered_ != nullptr && offered_->meta.id() == output.snapshot->meta.id());
    conf_state_ = output.snapshot->meta.conf_state;
    shared_.commit_index.store(core_.commit_index().value(), std::memory_order_release);
    item.install = WalItem::Install{offered_->meta, offered_->dir};
    installing_.push_back({item.seq, std::move(offered_)});
  }
  const size_t entries = item.entries.size();
  wal_.Push(std::move(item));
  // What needs no sync waits for what does, or for the next tick.
  wal_is_behind_ = !output.must_sync;
  if (output.must_sync) {
    NoteWaiting(entries);
    shared_.wal.Wake();
  }
}

void RaftDriver::HandleCommitted(std::vector<raft::Entry>& committed) {
  const bool inline_reads = soft_.role == raft::Role::kLeader && SoleVoter();
  for (raft::Entry& entry : committed) {
    if (inline_reads && entry.term == soft_.term && shared_.inline_reads_from.load() == 0) {
      shared_.inline_reads_from.store(entry.index.value());
    }
    NoteCommitted(entry);
    ApplyItem item;
    item.kind = ApplyItem::Kind::kEntry;
    if (waiters_.size() > 0 && !entry.data.empty()) {
      uint64_t id = 0;
      if (entry.type == raft::EntryType::kNormal) {
        id = PeekRequestId(entry.data.view());
      } else if (StatusOr<raft::ConfChange> change = raft::DecodeConfChange(entry.data);
                 entry.type == raft::EntryType::kConfChange && change.ok()) {
        id = change->id;
        ForgetConf(id);
      }
      item.waiter = waiters_.Take(id);
    }
    item.entry = std::move(entry);
    to_apply_.push_back(std::move(item));
  }
  retry_held_ = !held_.empty();
}

void RaftDriver::HandleSoftState(const raft::SoftState& state) {
  const bool leads = state.role == raft::Role::kLeader;
  const bool new_leader = state.leader != raft::kNoMember && state.leader != soft_.leader;
  seen_leader_ = seen_leader_ || new_leader;
  if (new_leader) {
    leader_changed_ = true;
    leader_since_ = clock_.Now();
  }
  if (leads && (soft_.role != raft::Role::kLeader || state.term != soft_.term)) {
    led_since_ = clock_.Now();
  }
  if (state.leader != soft_.leader) {
    MS_LOG(kInfo,
           state.leader == raft::kNoMember ? "raft.node: lost leader" : "raft.node: elected leader")
        .Hex("local-member-id", self_.value())
        .Hex("leader", state.leader.value())
        .Unsigned("term", state.term.value());
  }
  const bool retold = leads && state.term != soft_.term;
  soft_ = state;
  if (new_leader) {
    leader_changes_.Add();
  }
  shared_.inline_reads_from.store(0);
  shared_.term.store(state.term.value());
  if (state.leader == raft::kNoMember && shared_.leader.load() != 0) {
    shared_.leaderless_since_ns.store(clock_.Now().count());
  }
  shared_.leader.store(state.leader.value());
  shared_.is_leader.store(leads);
  if (leads != announced_leading_ || retold) {
    announced_leading_ = leads;
    ApplyItem item;
    item.kind = ApplyItem::Kind::kLeadership;
    item.leads = leads;
    item.term = state.term;
    to_apply_.push_back(std::move(item));
  }
  shared_.timer.Wake();
  retry_held_ = !held_.empty();
  AskReads();
}

void RaftDriver::UpdateGauges() {
  has_leader_.Set(soft_.leader == raft::kNoMember ? 0 : 1);
  is_leader_.Set(soft_.role == raft::Role::kLeader ? 1 : 0);
  shared_.disk_stalled.store(core_.disk_stalled());
  pending_total_.Set(static_cast<double>(waiters_.size() + held_.size()));
}

void RaftDriver::FailAll(Error error) {
  std::vector<Waiter> waiting;
  waiters_.TakeAll(&waiting);
  for (const Waiter& waiter : waiting) {
    replies_.Fail(waiter.reply_to, error);
  }
  proposals_.PopAll(&popped_proposals_);
  std::move(popped_proposals_.begin(), popped_proposals_.end(), std::back_inserter(held_));
  popped_proposals_.clear();
  for (const PendingProposal& proposal : held_) {
    replies_.Fail(proposal.waiter.reply_to, error);
  }
  held_.clear();
  conf_outstanding_.clear();
  DrainLearnerChecks();
  std::vector<PendingTransfer> transfers;
  transfers_.PopAll(&transfers);
  std::move(transferring_.begin(), transferring_.end(), std::back_inserter(transfers));
  transferring_.clear();
  for (const PendingTransfer& transfer : transfers) {
    replies_.Fail(transfer.reply_to, error);
  }
  DrainReads();
  for (auto& [token, group] : read_groups_) {
    FailReads(group, error);
  }
  read_groups_.clear();
  replies_.Flush();
}

}  // namespace mainstay::server
