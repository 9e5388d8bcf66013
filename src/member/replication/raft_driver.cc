// raft_driver.h describes the role of RaftDriver. The comment on RunOnce() explains one round.
#include "member/replication/raft_driver.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/failpoint.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "member/replication/message_extension.h"
#include "member/request/entry_codec.h"

namespace mainstay::member {
namespace {

// If the driver falls behind by more than this many ticks, it skips the missed ticks. This happens
// when the whole process is paused. Running the missed ticks at once would expire Raft's election
// timer before any heartbeat could arrive. One missed tick is ordinary scheduling jitter, and is
// made up so that Raft's timers stay accurate.
constexpr int kRaftTicksLateMax = 1;
// RunOnce() takes only a few microseconds if at most this many requests and messages are waiting.
// The thread that queued them may then call RunOnce() itself instead of waking the raft thread.
// That saves the latency of a thread switch. With more work, it would keep that thread from its own
// connections for too long. The number is a round choice between the two.
constexpr size_t kShortMax = 8;

size_t EntryBytesOf(const raft::Message& message) {
  size_t bytes = 0;
  for (const raft::Entry& entry : message.entries) {
    bytes += entry.cost_bytes();
  }
  return bytes;
}

}  // namespace

RaftDriver::RaftDriver(const Context& context,
                       ReplicationHost& host,
                       const DurableLog& log,
                       const raft::CoreOptions& core,
                       const raft::InitialState& initial,
                       SpaceGate* space_gate)
    : host_(host),
      log_(log),
      pool_(context.pool),
      metrics_{
          context.metrics.AddGauge("etcd_server_has_leader",
                                   "Whether or not a leader exists. 1 is existence, 0 is not."),
          context.metrics.AddGauge("etcd_server_is_leader",
                                   "Whether or not this member is a leader. 1 if is, 0 otherwise."),
          context.metrics.AddCounter("etcd_server_leader_changes_seen_total",
                                     "The number of leader changes seen."),
          context.metrics.AddGauge("etcd_server_proposals_committed_total",
                                   "The total number of consensus proposals committed."),
          context.metrics.AddGauge("etcd_server_proposals_pending",
                                   "The current number of pending proposals to commit."),
          context.metrics.AddGauge(
              "mainstay_raft_last_entry_index",
              "The index of the last entry in this member's Raft log, committed or not."),
          context.metrics.AddGauge("mainstay_raft_last_entry_term",
                                   "The term of the last entry in this member's Raft log.")},
      c_{.options = context.options,
         .clock = context.clock,
         .shared = context.shared,
         .peers = context.peers,
         .self = core.id,
         .core = raft::Core(core, initial),
         .conf_state = initial.conf_state},
      proposals_(c_, context.metrics, space_gate, disk_guard_, core.seed),
      reads_(c_, context.metrics),
      controller_(c_, host, context.metrics),
      snapshots_(c_, [this] { HandleAllOutput(); }),
      places_(c_, context.metrics),
      next_tick_(context.clock.Now()),
      last_applied_(initial.applied.value()),
      compacted_to_(initial.compacted.index.value()) {
  c_.shared.leadership.Set(raft::kNoMember, initial.hard_state.term, false, next_tick_);
  c_.shared.commit_index.store(c_.core.commit_index().value());
  metrics_.committed.Set(static_cast<double>(c_.core.commit_index().value()));
  metrics_.SetLastEntry(c_.core.GetStatus().last);
}

// ---- Called from other threads

void RaftDriver::Configure(ConfRequest request) {
  MS_CHECK(conf_requests_.TryPost(std::move(request)));
}

void RaftDriver::CompactLog(Index index) {
  compact_to_.store(index.value());
  c_.shared.raft.Wake();
}

bool RaftDriver::Step(raft::Message message) {
  // A real snapshot arrives through SnapshotReceiver. If the core accepted this one, there would be
  // no store to install, and the member would abort.
  if (message.type == raft::MessageType::kSnap) {
    MS_LOG(kWarn, "dropping a snapshot message that arrived without snapshot data")
        .Hex("from", message.from.value());
    return true;
  }
  // Limit the total size of the queued entries. A message without entries, such as a heartbeat or a
  // vote, is exempt from this limit, so that a flood of entries cannot cause an election. The test
  // uses the size before this message, so that even a message above the limit gets through when the
  // queue is empty.
  const size_t bytes = EntryBytesOf(message);
  const bool fits =
      bytes == 0 || message_bytes_.fetch_add(bytes) < c_.options.budgets.received_entry_bytes;
  if (fits && messages_.TryPost(std::move(message))) {
    return true;
  }
  message_bytes_ -= bytes;
  return false;
}

void RaftDriver::Notify(PeerEvent event) {
  if (event.kind == PeerEvent::Kind::kUnreachable) {
    events_.TryPost(std::move(event));
  } else {
    events_.Post(std::move(event));
  }
}

bool RaftDriver::MayRunInline() const {
  const size_t waiting = proposals_.inbox_size() + reads_.inbox_size() + messages_.size();
  return waiting <= kShortMax;
}

// ---- Input to the Raft core

// One round has five phases. It passes all input to the Raft core before it takes the output, so
// that the input of a round shares one WAL write, its appends and one ReadIndex round. (Only an
// incoming snapshot makes the driver take the output earlier.)
//
// The order of the phases is fixed. Within a phase, a comment names each order that matters. The
// other calls could go anywhere in their phase. They take their work from independent queues, so
// their order is as arbitrary as the order in which that work arrives.
//
// The read pacer lets a ReadIndex round overlap a slow one, or a read would wait for two round
// trips. During congestion, more rounds would only take bandwidth from the entries. BeginRound()
// only has to precede the output, in which the core starts ReadIndex rounds.
//
// After a handover, OnHandedOver() sends the lease deadlines to the successor, which would otherwise
// restart every TTL. It follows the output, which publishes the new leader in `c_.shared`.
bool RaftDriver::RunOnce() {
  if (c_.shared.fatal.raised()) {
    return false;
  }
  // Phase 1: Tell the core what it may do, before a tick or a message makes it act. A member whose
  // store is faulty must not campaign, and one that has lost its log must not vote as if it had it.
  c_.core.SetMayLead(c_.shared.repair.may_lead_and_apply());
  PollLostLog();
  const MonoTime now = c_.clock.Now();
  read_pacer_.BeginRound(now, controller_.sampler().latest().congested());

  // Phase 2: Pass on what has happened.
  const bool ticked = Tick(now);
  bool any = ticked;
  // The progress of the WAL and of the applier comes before the messages. With outdated values,
  // this member would drop appends because too much seems unpersisted, or a configuration change
  // because the previous one seems unapplied.
  any |= PollPersisted();
  any |= snapshots_.FinishSwitch();
  any |= PollApplied();
  any |= events_.Drain([this](const PeerEvent& event) { OnEvent(event); });
  // Forwarded proposals that wait for disk space get it before those in the new messages do.
  any |= ProposeHeld();
  any |= messages_.Drain([this](raft::Message& message) { OnMessage(message); });
  any |= snapshots_.RunIncoming();
  any |= snapshots_.RunOutgoing(Index(last_applied_));  // It uses the result of PollApplied().
  any |= log_reads_.Drain([this](LogRead& read) { OnLogRead(read); });

  // Phase 3: Decide about the leadership. This follows phase 2, so that a heartbeat or a finished
  // sync that was only waiting in a queue does not count as missing. FollowWrite() times the
  // leader's own WAL sync, so that Control() can detect a slow disk, and so precedes it.
  controller_.sampler().FollowWrite(last_persisted_seq_);
  if (ticked) {
    Control(now);
  }
  any |= transfers_.Run();
  if (transfers_.Settle(c_.clock.Now())) {
    proposals_.Retry();  // The core takes no proposals during a transfer.
    any = true;
  }

  // Phase 4: Pass on the waiting requests. They are the last input, so that they go to the newest
  // leader and not to one that this round has deposed. An election or a transfer may just have
  // ended, so ProposeHeld() runs again. It feeds proposals_.Run(), and so precedes it.
  any |= ProposeHeld();
  any |= proposals_.Run();
  any |= reads_.Run();

  // Phase 5: Carry out the output, and then close the round.
  any |= HandleAllOutput();
  // Phase 2 may have queued a new store for the applier even if the core has no output. This call
  // could go anywhere after that phase.
  FlushToApply();
  // Any earlier, this would drop the data of a snapshot whose message is still in the output.
  snapshots_.EndRound();
  // Any earlier, the admitted entries would count neither as admitted nor as logged.
  disk_guard_.EndRound();
  // The core starts a ReadIndex round only when its output is taken.
  read_pacer_.EndRound(now);
  if (const auto succession = transfers_.PollHandedOver()) {
    host_.OnHandedOver(succession->term, succession->fault_began);
    any = true;
  }
  // Replies go last, because any phase can add some.
  if (any) {
    c_.replies.Flush();
    metrics_.pending.Set(static_cast<double>(pending_count()));
  }
  return any;
}

bool RaftDriver::Tick(MonoTime now) {
  if (now < next_tick_) {
    return false;
  }
  const auto late = (now - next_tick_) / c_.options.heartbeat;
  if (late > kRaftTicksLateMax) {
    next_tick_ = now;
    // Another leader may have been elected during the pause. Until this member would have noticed
    // that, it must confirm its leadership before it renews a lease.
    c_.shared.leadership.DoubtUntil(now + c_.options.deposed_leader_max());
  }
  next_tick_ += c_.options.heartbeat;
  c_.shared.leadership.OnTick(now, c_.options.heartbeat);
  if (c_.core.leader() != raft::kNoMember) {
    // An election follows its cause within two election timeouts. Older evidence has led to none,
    // and must not be given as the cause of a later leader change.
    c_.leader_log.OnLeaderAlive(now - 2 * c_.options.election_timeout);
  }
  c_.core.Tick();
  if (std::exchange(wal_is_behind_, false)) {
    c_.shared.wal.Wake();
  }
  CampaignIfAlone();
  for (const raft::LogRequest& request : std::exchange(log_reads_refused_, {})) {
    ReadLog(request);
  }
  // Compute how long there has been no leader, so that waiting requests can fail before their
  // deadlines. A member without a leader is probably partitioned, and an early error lets clients
  // try another member. Use 0 until the first leader is seen, because having no leader is normal at
  // startup.
  const auto leaderless =
      progress_.seen_leader ? c_.shared.leadership.LeaderlessFor(now) : std::chrono::nanoseconds(0);
  proposals_.Tick(now, leaderless, controller_.sampler().wal_write_time());
  reads_.Tick(now, leaderless);
  snapshots_.Tick(now);
  disk_guard_.Tick(now);
  return true;
}

// Lets the Controller judge this member's health, and starts the handover that it may decide on.
void RaftDriver::Control(MonoTime now) {
  progress_.proposals_wait = proposals_.stamps().undelivered_since() != kNever;
  progress_.reads_wait = reads_.waiting();
  progress_.rejecting_since = disk_guard_.rejecting_since();
  if (const std::optional<Handover> handover = controller_.Tick(progress_, now)) {
    transfers_.Start(*handover);
  }
}

bool RaftDriver::SoleVoter() const {
  return c_.conf_state.voters.size() == 1 && c_.conf_state.voters.front() == c_.self;
}

// Starts an election immediately if this member is the only voter, because there is no other leader
// to wait for. etcd gets the same effect by fast-forwarding its ticks. Unlike in etcd,
// --initial-election-tick-advance=false turns this off too. Only a follower campaigns, because a
// candidate would restart the election whose vote it is still syncing. For larger clusters see
// MaybeShortenElectionTimeout().
void RaftDriver::CampaignIfAlone() {
  if (c_.options.initial_election_tick_advance && SoleVoter() &&
      c_.core.role() == raft::Role::kFollower) {
    c_.core.Campaign();
  }
}

// Speeds up the first election after startup by shortening the election timeout once a majority of
// the voters is connected. This does not disrupt an existing leader, because its heartbeat arrives
// before the shortened timeout expires. Without a majority, an early election could only fail. Once
// a leader has been seen, the full timeout applies, so that a reconnection does not cause a
// needless election.
void RaftDriver::MaybeShortenElectionTimeout() {
  if (c_.options.initial_election_tick_advance && !progress_.seen_leader &&
      c_.QuorumConnectedSince(c_.clock.Now())) {
    c_.core.ShortenElectionTimeout();
  }
}

// Tells the core once LogRepair (member/repair), which inspects the incoming messages, has found
// that this member has lost Raft data. The member may have forgotten votes and acknowledged
// entries, so it must not count toward a quorum.
void RaftDriver::PollLostLog() {
  if (c_.shared.repair.log() == LogPhase::kMissing && !c_.core.recovering()) {
    c_.core.BeginRecovery();
  }
}

bool RaftDriver::PollPersisted() {
  const uint64_t seq = c_.shared.persisted_seq.load(std::memory_order_acquire);
  if (seq == last_persisted_seq_) {
    return false;
  }
  MS_CHECK_GT(seq, last_persisted_seq_);
  last_persisted_seq_ = seq;
  // Queue any newly persisted snapshot for the applier before calling Persisted(). That call can
  // make the Raft core hand out the entries after the snapshot, and the applier must get the
  // snapshot first.
  snapshots_.OnPersisted(seq);
  MS_FAILPOINT(raftBeforeAdvance);
  c_.core.Persisted(seq);
  return true;
}

bool RaftDriver::PollApplied() {
  bool any = conf_requests_.Drain([this](const ConfRequest& request) {
    // Make linearizable reads use ReadIndex again. A leader that is the only voter may skip
    // ReadIndex, but this configuration change may add a second voter.
    c_.shared.leadership.SetSoleVoterFrom(Index(0));
    // Ignore an error from the Raft core. The applier checks the same configuration change
    // separately, and reports an invalid change to the client.
    if (auto state = c_.core.ApplyConfChange(request.index, request.change); state.ok()) {
      c_.conf_state = *std::move(state);
    }
    configured_.store(true);
    c_.shared.apply.Wake();
  });
  const uint64_t applied = c_.shared.applied_index.load(std::memory_order_acquire);
  MS_CHECK_GE(applied, last_applied_);
  if (applied > last_applied_) {
    last_applied_ = applied;
    const bool was_recovering = c_.core.recovering();
    c_.core.AppliedTo(Index(applied));
    disk_guard_.OnApplied(Index(applied));
    proposals_.OnApplied(Index(applied));
    // The core ends its recovery when it has applied the entry that gives this member its place
    // back. LogRepair waits for that before it lets the member serve clients again.
    if (was_recovering && !c_.core.recovering()) {
      c_.shared.repair.Advance(RepairEvent::kLogCaughtUp);
    }
    // Try again to start the first election without waiting for a full election timeout. An earlier
    // attempt may have failed, because Raft refuses to campaign while a committed configuration
    // change is unapplied. A new member's log begins with such changes, and the last one may just
    // have been applied.
    CampaignIfAlone();
    MaybeShortenElectionTimeout();
    any = true;
  }
  const uint64_t compact = compact_to_.load(std::memory_order_acquire);
  // The core may discard only entries that it knows to be applied, and it learns that with a delay.
  if (compact > compacted_to_ && compact <= last_applied_) {
    compacted_to_ = compact;
    c_.core.CompactLog(Index(compact));
    any = true;
  }
  return any;
}

void RaftDriver::OnMessage(raft::Message& message) {
  PollLostLog();  // LogRepair may have let this message pass because it has just found the loss.
  const MessageExtension extension = ExtensionOf(message);
  // A deposed leader's heartbeat must not count as a sign of a working leader. (An extension holds
  // the fields that Mainstay adds to a Raft message, and that etcd skips.)
  if (message.term >= c_.core.term()) {
    ObserveMessage(message, extension);
  }
  if (!message.entries.empty()) {
    const size_t bytes = EntryBytesOf(message);
    message_bytes_ -= bytes;
    // Entries stay in memory until the WAL has synced them. A leader with more memory and a faster
    // disk could send more than this member can hold. It repeats what is dropped.
    if (message.type == raft::MessageType::kApp &&
        c_.core.unpersisted_bytes() > c_.options.budgets.received_entry_bytes) {
      return;
    }
    // HasRoomFor() bounds the leader's uncommitted entries. `stamp_receiver_` drops a repeated
    // batch, which would be applied twice. The order of these three checks matters. Once a stamp
    // is recorded, the leader acknowledges the batch and the follower never repeats it. So a batch
    // for which the core has no room is dropped before that. DiskGuard holds the proposals that it
    // refuses and proposes them later, so it must see only the first copy of a batch.
    if (message.type == raft::MessageType::kProp &&
        (!c_.core.HasRoomFor(bytes) || !stamp_receiver_.Admit(message, extension))) {
      return;
    }
    // A member with a larger disk admits entries that would fill this member's disk. A refused
    // append is dropped, and the leader sends it again.
    if (!disk_guard_.Admit(message, bytes)) {
      return;
    }
  }
  if (message.type == raft::MessageType::kProp) {
    message.term = Term(0);  // The stamp has been checked, and Raft takes no proposal with a term.
  }
  // The core silently ignores the vote of a directory that does not hold its member's place,
  // because that directory may have forgotten earlier votes and entries. The operator would see
  // running members that elect no leader, and no reason for it. Pre-votes are watched because they
  // come first, and the election never gets past them.
  if (message.type == raft::MessageType::kPreVoteResp &&
      !c_.core.Counts(message.from, message.directory) && vote_warnings_.Allow(c_.clock.Now())) {
    MS_LOG(kWarn, "not counting a vote from a data directory that does not hold its member's place")
        .Hex("remote-peer-id", message.from.value())
        .Str("advice",
             "start the other members. If too few have their data, as in a cluster of two, the "
             "quorum is lost: run `mainstayctl recover-quorum`; see "
             "docs/recovery.md#the-quorum-is-lost");
  }
  // The first election that this member sees is recorded as part of the startup, not as a failure.
  if (message.type == raft::MessageType::kVote && !progress_.seen_leader) {
    c_.leader_log.Note(LeaderChangeCause::kStartup, c_.clock.Now());
  }
  c_.core.Step(std::move(message));
}

// Notes what a message of the current or a later term says about its sender.
void RaftDriver::ObserveMessage(const raft::Message& message, const MessageExtension& extension) {
  switch (message.type) {
    case raft::MessageType::kHeartbeat:
    case raft::MessageType::kApp:
      progress_.heard_leader = true;
      // Messages from etcd and most appends have no extension, and their `leader_commit` would read
      // as 0. Every extension from a Mainstay leader has this flag, so it tells the two apart. The
      // extension also acknowledges the forwarded proposals, which then need no repetition.
      if (extension.checks_stamps()) {
        progress_.leader_commit = Index(extension.leader_commit());
        proposals_.stamps().OnLeaderMessage(message.term, extension);
      }
      break;
    case raft::MessageType::kHeartbeatResp:
      if (c_.core.role() == raft::Role::kLeader) {
        progress_.responded.insert(message.from);
      }
      // Only a response that Raft would count proves that no other leader exists. A directory
      // without its member's place proves nothing, because the holder may be voting for another
      // leader.
      if (message.term == c_.core.term() && c_.core.Counts(message.from, message.directory)) {
        NoteFollowerHeard(message.from);
      }
      break;
    case raft::MessageType::kTimeoutNow:
      // Note why the leader hands over. If an operator chose this member, it should not pass the
      // leadership on merely because it is distant or needs a relay.
      controller_.OnTimeoutNow(message.term, extension.handover_cause());
      break;
    default:
      break;
  }
}

// Tells Leadership when a quorum of voters has responded. A leader that is cut off thereby stops
// renewing leases on its own, before its successor can expire them. The time is that of the first
// response, because the whole quorum is known to have responded only at or after that time.
void RaftDriver::NoteFollowerHeard(MemberId follower) {
  const raft::Voters& voters = c_.conf_state.voters;
  // A learner has no vote, so its response does not rule out another leader.
  if (std::ranges::count(voters, follower) == 0) {
    return;
  }
  if (heard_.empty()) {
    heard_since_ = c_.clock.Now();
  }
  heard_.insert(follower);
  // The 1 stands for the leader itself.
  if (std::ssize(heard_) + 1 >= membership::QuorumOf(std::ssize(voters))) {
    c_.shared.leadership.OnQuorumHeard(heard_since_);
    heard_.clear();
  }
}

// Passes on the forwarded proposals that DiskGuard has held for lack of disk space or of a leader.
bool RaftDriver::ProposeHeld() {
  std::vector<PendingProposal> held = disk_guard_.TakeHeld();
  if (held.empty()) {
    return false;
  }
  proposals_.AddForwarded(std::move(held));
  return true;
}

void RaftDriver::OnEvent(const PeerEvent& event) {
  using enum PeerEvent::Kind;
  switch (event.kind) {
    case kUnreachable:
      c_.core.ReportUnreachable(event.peer);
      break;
    case kConnected:
      c_.core.ReportConnected(event.peer);
      if (event.peer == c_.core.leader()) {
        // The old connection may have lost forwarded proposals. Find out now, and not after a
        // timer.
        proposals_.stamps().OnReconnected();
      }
      MaybeShortenElectionTimeout();
      break;
    case kDisconnected:
      if (event.peer == c_.core.leader()) {
        c_.leader_log.Note(LeaderChangeCause::kLeaderDown, c_.clock.Now());
      }
      // If the peer is the leader, the core campaigns without waiting for an election timeout.
      c_.core.ReportDisconnected(event.peer);
      break;
    case kSnapshotSent:
    case kSnapshotFailed:
      c_.core.ReportSnapshot(event.peer, event.kind == kSnapshotSent);
      break;
  }
}

void RaftDriver::OnLogRead(LogRead& read) {
  if (read.entries.ok()) {
    c_.core.LogRead(read.request, *std::move(read.entries));
  } else if (read.request.reader == c_.self &&
             read.request.first <= c_.core.GetStatus().compacted.index) {
    // The read failed because a snapshot has replaced these entries in the meantime. They are no
    // longer needed, so report an empty result.
    c_.core.LogRead(read.request, {});
  } else if (read.request.reader == c_.self) {
    // This member cannot read committed entries from its own WAL, so it cannot continue. A
    // transient disk error asks for a restart, which may cure it.
    const Status& why = read.entries.status();
    c_.shared.fatal.Raise(IsTransientDiskError(why) ? RestartNeeded(why) : why);
  } else {
    snapshots_.OnLogUnreadable(read.request.reader);
    // The entries that a follower needs are unreadable. Report an empty result, which makes the
    // Raft core send that follower a snapshot instead.
    c_.core.LogRead(read.request, {});
  }
}

// ---- Output of the Raft core

bool RaftDriver::HandleAllOutput() {
  places_.Update();  // A change of places is a result of the round too, but no part of an Output.
  const bool any = c_.core.HasOutput();
  while (c_.core.HasOutput()) {
    HandleOutput(c_.core.TakeOutput());
  }
  return any;
}

void RaftDriver::HandleOutput(raft::Output output) {
  // A conflict proves that some member has lost durable Raft data. Nothing in this output may take
  // effect then, because it could spread the damage.
  if (output.conflict) {
    c_.shared.fatal.Raise(host_.OnConflict(*output.conflict));
  }
  if (c_.shared.fatal.raised()) {
    return;
  }
  // Publish the new commit index to this member's other threads before sending it to followers. A
  // follower may apply the new entries and respond to a client at once. That client's next request
  // may be a lease renewal on this member. The renewal compares the commit index with the applied
  // index, to detect that this member's state is not up to date yet.
  c_.shared.commit_index.store(c_.core.commit_index().value(), std::memory_order_release);
  if (output.soft_state) {
    HandleSoftState(*output.soft_state);
  }
  if (c_.core.role() == raft::Role::kLeader) {
    MS_FAILPOINT(raftBeforeLeaderSend);
  } else {
    MS_FAILPOINT(raftBeforeFollowerSend);
  }
  // Messages leave before the WAL write, so that the disks of the leader and the followers work in
  // parallel. The core itself holds back the messages that must wait for a sync.
  snapshots_.SendSnapshots(&output.messages);
  for (raft::Message& message : output.messages) {
    AddExtension(message);
  }
  if (!output.messages.empty()) {
    c_.peers.Send(std::move(output.messages));
  }
  if (output.persist_seq != 0) {
    HandlePersist(output);
  }
  if (!output.committed.empty()) {
    HandleCommitted(output.committed);
  }
  for (const raft::ReadResult& result : output.reads) {
    // A failed read has the index 0. Any other index is a commit index of the leader. It shows the
    // sampler how far this member lags even behind etcd, whose heartbeats have no extension.
    if (result.index != Index(0)) {
      ++progress_.reads_confirmed;
      progress_.leader_commit = std::max(progress_.leader_commit, result.index);
    }
    // A probe is a ReadIndex request that was sent behind forwarded proposals, to find out whether
    // they were lost (proposal_stamps.h). No client waits for it.
    if (result.token == StampSender::kProbeToken) {
      proposals_.stamps().OnProbeResult(result);
    } else {
      reads_.OnResult(result);
    }
  }
  for (const raft::LogRequest& request : output.log_requests) {
    ReadLog(request);
  }
  for (const MemberId peer : output.snapshot_requests) {
    host_.OnSnapshotNeeded(peer);
  }
  FlushToApply();
}

void RaftDriver::AddExtension(raft::Message& message) {
  // Heartbeats carry the extension, and so do the first appends of a term, which follow an entry of
  // an earlier term. A follower learns of a new leader from an append, and would otherwise forward
  // proposals without stamps until the first heartbeat. Later appends get none, because etcd's
  // compact stream format for consecutive appends (msgappv2) would drop it.
  const bool opens_term =
      message.type == raft::MessageType::kApp && message.log_term != message.term;
  if (message.type == raft::MessageType::kHeartbeat || opens_term) {
    MessageExtension extension;
    extension.set_leader_commit(c_.core.commit_index().value());
    stamp_receiver_.Acknowledge(message, extension);
    message.extension = wire::Serialize(extension);
  } else if (message.type == raft::MessageType::kTimeoutNow) {
    controller_.AddCause(message);
  }
}

void RaftDriver::HandleSoftState(const raft::SoftState& state) {
  Leadership& leadership = c_.shared.leadership;
  const MonoTime now = c_.clock.Now();
  const bool leads = state.role == raft::Role::kLeader;
  const bool has_leader = state.leader != raft::kNoMember;
  RecordLeaderChange(state, now);
  // Only the current leader's commit index shows whether this member lags.
  if (state.term != leadership.term()) {
    progress_.leader_commit = Index(0);
  }
  if (state.leader != leadership.leader()) {
    MS_LOG(kInfo, has_leader ? "raft.node: elected leader" : "raft.node: lost leader")
        .Hex("local-member-id", c_.self.value())
        .Hex("leader", state.leader.value())
        .Unsigned("term", state.term.value());
    if (has_leader) {
      progress_.seen_leader = true;
      metrics_.leader_changes.Add();
    }
  }
  if (has_leader) {
    // Proposals that were sent to an earlier leader, or before an interruption, may be lost.
    proposals_.OnNewLeader(now);
  }
  // The applier is told when this member starts or stops leading, and in which term, because only
  // the leader of the current term may expire leases.
  if (leads != leadership.leads() || (leads && state.term != leadership.term())) {
    if (leads) {
      // As in etcd, a request that began during this election gets a timeout error of its own.
      proposals_.OnElected(now);
    }
    ApplyItem& item = c_.to_apply.emplace_back();
    item.kind = ApplyItem::Kind::kLeadership;
    item.leads = leads;
    item.term = state.term;
  }
  leadership.Set(state.leader, state.term, leads, now);
  metrics_.has_leader.Set(has_leader ? 1 : 0);
  metrics_.is_leader.Set(leads ? 1 : 0);
  // Work that has waited for a leader continues now, and not at the next tick. That includes the
  // timer thread's publishing of this member's URLs.
  c_.shared.timer.Wake();
  proposals_.Retry();
  reads_.RequestReadIndexes();
}

// Updates the LeaderLog, the record of elections and their causes that operators see.
// REQUIRES: `c_.shared.leadership` still holds the state before `state`.
void RaftDriver::RecordLeaderChange(const raft::SoftState& state, MonoTime now) {
  using enum LeaderChangeCause;
  const Leadership& before = c_.shared.leadership;
  if (before.leads() && state.role != raft::Role::kLeader && state.term == before.term()) {
    // The leader has stepped down by itself, and not because of a higher term.
    controller_.OnSteppedDown();
  } else if (state.role != raft::Role::kFollower && !before.leads()) {
    // This member has begun to campaign, or has won.
    c_.leader_log.Note(progress_.seen_leader ? kNoHeartbeat : kStartup, now);
  }
  if (state.leader != raft::kNoMember) {
    c_.leader_log.OnLeader(state.leader, state.leader == c_.self, state.term, c_.clock.WallNow());
  }
}

void RaftDriver::HandlePersist(raft::Output& output) {
  if (output.hard_state) {
    metrics_.committed.Set(static_cast<double>(output.hard_state->commit.value()));
  }
  if (!output.entries.empty()) {
    metrics_.SetLastEntry(output.entries.back().id());
  } else if (output.snapshot) {
    metrics_.SetLastEntry(c_.core.GetStatus().last);
  }
  if (!output.entries.empty() || output.snapshot) {
    // The disk space of these entries stays promised until they are applied. A snapshot replaces
    // the log, so no entry that was logged earlier may still count as waiting for its commit.
    disk_guard_.OnLogged(output.entries);
    progress_.last = output.entries.empty() ? Index(0) : output.entries.back().index;
  }
  // A leader must not renew a lease whose revocation is in its log but not applied yet. The client
  // would be promised a TTL for a lease that is about to vanish. Followers need no record, because
  // they forward renewals to the leader.
  if (c_.core.role() == raft::Role::kLeader) {
    for (const raft::Entry& entry : output.entries) {
      if (const std::optional<LeaseId> lease = PeekRevokedLease(entry.data.view())) {
        c_.shared.revocations.Add(*lease, entry.index);
      }
    }
  }
  WalItem item;
  item.seq = output.persist_seq;
  item.entries = std::move(output.entries);
  item.hard_state = output.hard_state;
  item.must_sync = output.must_sync;
  if (output.snapshot) {
    item.install = snapshots_.OnAccepted(output.snapshot->meta, item.seq);
  }
  if (!item.entries.empty()) {
    controller_.sampler().OnAnyWrite(item.seq);
  }
  // The sampler compares the leader's own sync with the time to commit, to find a leader whose disk
  // is slower than its followers'. A sole voter has nobody to compare with.
  if (!item.entries.empty() && c_.core.role() == raft::Role::kLeader && !SoleVoter()) {
    controller_.sampler().OnWrite(item.seq, item.entries.back().index);
  }
  c_.shared.wal_queue.Push(std::move(item));
  // Wake the wal thread only if the write needs a sync. Any other write only records a new commit
  // index, which nothing waits for. It stays in the queue until the next write that needs a sync,
  // or until the next tick. That saves a wake-up and a system call for each commit.
  wal_is_behind_ = !output.must_sync;
  if (output.must_sync) {
    c_.shared.wal.Wake();
  }
}

void RaftDriver::HandleCommitted(std::vector<raft::Entry>& committed) {
  Leadership& leadership = c_.shared.leadership;
  const bool leads_alone = leadership.leads() && SoleVoter();
  const MonoTime now = c_.clock.Now();
  for (raft::Entry& entry : committed) {
    // A sole voter may serve linearizable reads without ReadIndex, but only once it has applied an
    // entry of its own term. Before that, it may lack writes that were acknowledged earlier.
    if (leads_alone && leadership.sole_voter_from() == Index(0) &&
        entry.term == leadership.term()) {
      leadership.SetSoleVoterFrom(entry.index);
    }
    ApplyItem& item = c_.to_apply.emplace_back();
    item.waiter = proposals_.OnCommitted(entry, now);
    if (item.waiter) {
      item.waiter->committed = now;
      ++progress_.proposals_committed;
    }
    item.entry = std::move(entry);
  }
  // The commits may have made room in the core, or have shown that proposals were lost.
  proposals_.Retry();
}

// Reads on the worker pool, because a slow disk must not delay heartbeats (I1 in raft_driver.h).
void RaftDriver::ReadLog(const raft::LogRequest& request) {
  const bool taken = pool_.TrySubmit([this, request] {
    log_reads_.Post({request, log_.Read(request.first, request.end, request.bytes_max)});
  });
  if (!taken) {
    log_reads_refused_.push_back(request);
  }
}

void RaftDriver::FlushToApply() {
  if (!c_.to_apply.empty()) {
    c_.shared.apply_queue.PushAll(&c_.to_apply);
    c_.shared.apply.Wake();
  }
}

void RaftDriver::FailAll(Error error) {
  proposals_.FailAll(error);
  transfers_.FailAll(error);
  reads_.FailAll(error);
  c_.replies.Flush();
}

}  // namespace mainstay::member
