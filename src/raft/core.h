// raft::Core implements the Raft protocol for one member, like RawNode in etcd's raft library. It
// is a deterministic state machine without clocks, threads, sockets or disk access. Its caller, the
// "driver", feeds it inputs and then carries out the resulting Output (see output.h):
//
//     for each queued input: call Step(), Propose(), ReadIndex(), Tick(), Persisted(), ...
//     Output out = core.TakeOutput();
//     send, persist and apply what `out` contains, and repeat
//
// Work is batched per TakeOutput(). All new proposals share the append messages to each peer, and
// all new reads share one ReadIndex round.
//
// Invariants  CheckInvariants() lists the invariants. Tests call it after every step.
// Threads     Core is not thread-safe. In the server, the "raft" thread drives it.
// Ownership   Entry payloads are shared Buffers. The core owns all its other state.
// Errors      Malformed, stale and unexpected messages are dropped. A message that proves that a
//             member has lost data is reported in Output::conflict. Misuse by the driver aborts the
//             process.
// Limits      CoreOptions limits the bytes in messages, in flight, uncommitted, being applied and
//             cached. kRemoteReadsMax limits the pending reads of peers. The driver must limit its
//             own pending reads and its WAL writes in flight.
// Sources     "Raft paper" is Ongaro and Ousterhout, "In Search of an Understandable Consensus
//             Algorithm". "Raft thesis" is Ongaro, "Consensus: Bridging Theory and Practice". The
//             messages follow etcd's raft library, so that a peer can be an etcd member.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "base/common/status.h"
#include "raft/conf_change.h"
#include "raft/log.h"
#include "raft/output.h"
#include "raft/progress.h"
#include "raft/random.h"
#include "raft/reads.h"
#include "raft/types.h"

namespace mainstay::raft {

class Core {
 public:
  // Creates a follower from the state recovered from disk. If the configuration is empty, the
  // member waits for a leader to contact it.
  // REQUIRES: options.id is not kNoMember, 0 < heartbeat_ticks < election_ticks, and `initial`
  // meets the conditions documented in InitialState.
  Core(const CoreOptions& options, InitialState initial);

  // Advances the logical clock by one tick. All timeouts in CoreOptions are measured in ticks.
  void Tick();
  // Processes a message from another member. A stale message or an unknown sender is not an error.
  void Step(Message message);

  // Proposes a batch of entries. A leader appends them to its log, and a follower forwards them to
  // the leader. The batch is accepted or dropped as a whole. As in etcd, the leader replaces a
  // configuration change by an empty entry if another change is still unapplied, or if the change
  // is not valid in the current joint state.
  ProposeResult Propose(std::vector<Proposal> proposals);
  // Starts a linearizable read. Its result appears exactly once in Output::reads, under `token`.
  // The result's index covers every write that was acknowledged before this call. A follower
  // obtains the index from the leader.
  void ReadIndex(uint64_t token);
  // Starts an election now, beginning with a pre-vote if that is enabled. Does nothing if this
  // member is not eligible to lead.
  void Campaign();
  // Makes this member campaign early if it knows no leader. Call it when a majority of the members
  // has become reachable. The voter with the n-th lowest ID (from 0) campaigns within 3 + 2n ticks.
  // If a leader exists, its heartbeat arrives before that.
  void ShortenElectionTimeout();
  // Transfers leadership to `to` as soon as that member's log is up to date (Raft thesis 3.10). The
  // leader abandons the transfer after one election timeout. A follower forwards the request to the
  // leader.
  void TransferLeader(MemberId to);
  // Makes a leader become a follower without choosing a successor. Does nothing in other roles.
  void StepDown();
  // Sets whether this member may become leader. Passing false also makes a leader step down. The
  // member still replicates and votes, so use this when its log is intact but its store is suspect.
  void SetMayLead(bool may_lead);
  // Starts the protocol for rejoining after this member may have lost acknowledged entries or
  // votes. The member neither votes nor campaigns until recovering() is false again. See
  // recovery.cc.
  void BeginRecovery();
  bool recovering() const { return recovery_ != Recovery::kNone; }

  // ---- Reports from the WAL and the store

  // Reports that all Outputs with persist_seq <= `seq` are durable.
  // REQUIRES: `seq` came from an Output, and is not smaller than in the previous call.
  void Persisted(uint64_t seq);
  // Reports that the store has applied all entries up to `index`. An index below an earlier one is
  // ignored. REQUIRES: TakeOutput() has returned the entry or snapshot at `index`.
  void AppliedTo(Index index);
  // Applies the configuration change in the entry at `index`, and returns the new configuration.
  // Call it when the applier reaches that entry, before AppliedTo(index). To reject a change, pass
  // it with the node ID kNoMember, which makes it a no-op. If the change is invalid for the current
  // configuration, every member gets FailedPrecondition and nothing changes. A change that a
  // received snapshot already includes is skipped.
  StatusOr<ConfState> ApplyConfChange(Index index, const ConfChangeV2& change);
  // Returns true if a store at position `meta` can replace this member's store without changing the
  // Raft log. `meta` must be a committed entry of this log, at or after the applied index.
  bool FitsStore(const SnapshotMeta& meta) const;
  // Reports that the store was replaced by one at position `meta`. Applying continues after that
  // index. The caller must call AppliedTo(meta.index) next. REQUIRES: FitsStore(meta).
  void AdoptStore(const SnapshotMeta& meta);
  // Discards the Raft log up to and including `index`. The core will not request these entries from
  // the WAL again. An index below an earlier one is ignored. REQUIRES: `index` has been applied.
  void CompactLog(Index index);
  // Delivers the entries that a LogRequest asked for, in order from request.first. Pass an empty
  // list if they are deleted or unreadable. The follower that needs them is then sent a snapshot.
  void LogRead(const LogRequest& request, std::vector<Entry> entries);

  // ---- Reports from the transport

  // Sends a snapshot that Output::snapshot_requests asked for, as a kSnap message. Its index must
  // be applied on this member, and its conf_state must be the configuration at that index. The peer
  // receives no entries until it acknowledges the snapshot or ReportSnapshot() is called.
  void SendSnapshot(MemberId to, Snapshot snapshot);
  // Reports whether a snapshot was delivered to `peer`. Also call it with `ok` = false if the
  // snapshot could not be created.
  void ReportSnapshot(MemberId peer, bool ok);
  // Reports that a message to `peer` could not be delivered. A leader then probes that peer's log.
  void ReportUnreachable(MemberId peer);
  // Reports a new connection to `peer`. A leader that is probing the peer retries immediately.
  void ReportConnected(MemberId peer);
  // Reports that the connection to `peer` was reset or refused. If `peer` is the leader, this
  // member becomes willing to vote for another candidate and campaigns early. The remaining voter
  // with the n-th lowest ID (from 0) campaigns within 1 + 2n ticks, which makes split votes rare.
  void ReportDisconnected(MemberId peer);

  // ---- Results

  // Returns all work that has accumulated for the driver since the last call.
  Output TakeOutput();
  // Returns true if TakeOutput() would return any work.
  bool HasOutput() const;

  // Returns a copy of the current state, for metrics and diagnostics.
  CoreStatus GetStatus() const;
  Role role() const { return role_; }
  MemberId leader() const { return leader_; }
  bool disk_stalled() const { return DiskStalled(); }
  // Returns the target of the leadership transfer in progress, or kNoMember if there is none.
  MemberId transferee() const { return transferee_; }
  Term term() const { return term_; }
  Index commit_index() const { return log_.committed(); }

  // Aborts the process if an invariant does not hold.
  void CheckInvariants() const;

  // The maximum number of queued kReadIndex requests from other members. Further requests are
  // dropped, and their senders retry.
  static constexpr size_t kRemoteReadsMax = 4096;

 private:
  enum class Recovery : uint8_t { kNone, kFindingLeader, kCatchingUp };
  // A message that may be sent once the WAL write numbered `seq` is durable.
  struct HeldMessage {
    uint64_t seq;
    Message message;
  };
  struct SyncInFlight {
    uint64_t seq;
    uint64_t since_tick;
  };

  // ---- Terms, message routing and outputs (core.cc)
  void BecomeFollower(Term term, MemberId leader);
  void EnterTerm(Term term);
  void ResetTimers();
  void SetLeader(MemberId leader);
  // Returns true if this member has heard from a leader within the minimum election timeout. During
  // this "leader lease", it ignores vote requests (Raft thesis 4.2.3). Reads do not rely on it.
  bool InLease() const;
  // Returns false if the message needs no further processing.
  bool StepNewerTerm(const Message& message);
  void StepOlderTerm(const Message& message);
  void StepByRole(Message&& message);
  void StepAsCandidate(Message&& message);
  void StepAsFollower(Message&& message);
  void StepAsLeader(Message&& message);
  Message Make(MessageType type, MemberId to) const;
  void Send(Message message) { messages_.push_back(std::move(message)); }
  // Queues a message that is sent only after the current term, vote and entries are durable.
  void SendAfterPersist(Message message);
  void CollectPersist(Output* out);
  void ReleaseHeld(uint64_t seq);
  bool DiskStalled() const;

  // ---- Elections (election.cc)
  bool Promotable() const;
  void CampaignWithin(int ticks, const Voters& rivals);
  void StartCampaign(bool transfer);
  void StartElection(bool pre_vote, bool transfer);
  void BecomeLeader();
  void HandleVoteRequest(const Message& message);
  void HandleVoteResponse(const Message& message);
  void TallyVotes();
  void TickFollower();

  // ---- Replication on the leader (replication.cc)
  void TickLeader();
  void BroadcastHeartbeat();
  bool QuorumActive() const;
  void AppendOwn(std::vector<Entry>&& entries);
  ProposeResult AppendProposals(std::vector<Proposal>&& proposals);
  bool ConfChangeFits(const Entry& entry) const;
  void HandleAppendResponse(const Message& message);
  void HandleRejection(const Message& message, Progress* progress);
  void HandleHeartbeatResponse(const Message& message);
  void MaybeCommit();
  void ScheduleSends(PendingSend send);
  void FlushAppends();
  void FlushPeer(MemberId id, Progress* progress);
  bool SendAppend(MemberId id, Progress* progress, bool even_empty);
  void SendEntries(MemberId id, Progress* progress, std::vector<Entry>&& entries);
  void RequestLogRead(MemberId id, Progress* progress);
  void RequestSnapshot(MemberId id, Progress* progress);
  void LoadedForPeer(const LogRequest& request, std::vector<Entry>&& entries);
  void MaybeFinishTransfer(MemberId id, const Progress& progress);
  void HandleTransfer(MemberId to);
  Progress* FindProgress(MemberId id);  // Returns null if `id` is not tracked.
  Index FindMatch(MemberId id) const;

  // ---- Replication on a follower (replication.cc)
  void HandleAppend(Message&& message);
  void HandleHeartbeat(const Message& message);
  void HandleSnapshot(Message&& message);
  bool Restore(Snapshot&& snapshot);

  // ---- Rejoining after data loss (recovery.cc)
  void StepWhileFindingLeader(const Message& message);
  void MaybeFinishRecovery();
  bool ContradictsCommitted(const Message& append) const;

  // ---- Membership changes (membership.cc)
  void SetConfig(Config config);
  void MaybeLeaveJoint();

  // ---- Linearizable reads (read_index.cc)
  void FlushReads();
  bool CommittedInOwnTerm() const { return log_.TermAt(log_.committed()) == term_; }
  void StartLeaderRound();
  void RequestReadIndex();
  void MaybeFinishRound();
  void FinishRound();
  void FailReads(ReadOutcome outcome);
  void TickReads();
  void HandleReadIndex(Message&& message);
  void HandleReadIndexResponse(const Message& message);

  const CoreOptions options_;

  // State that is used in every role.
  SeededJitter jitter_;
  Log log_;
  Config config_;
  // The index of the last configuration that was loaded at startup or from a snapshot. config_
  // already includes all changes up to this index.
  Index config_index_;
  Role role_ = Role::kFollower;
  Term term_;
  MemberId vote_;
  MemberId leader_;
  // True if the connection to the leader broke, and no message from it has arrived since.
  bool leader_lost_ = false;
  bool may_lead_ = true;
  Recovery recovery_ = Recovery::kNone;
  Buffer recovery_nonce_;
  int election_elapsed_ = 0;
  int heartbeat_elapsed_ = 0;
  // The randomized timeout, normally in [election_ticks, 2 * election_ticks).
  int election_timeout_ = 0;
  uint64_t ticks_ = 0;

  // The votes that this member has received as a candidate or pre-candidate.
  std::map<MemberId, bool> votes_;

  // State that is used only while this member is the leader.
  std::map<MemberId, Progress> progress_;
  MemberId transferee_;
  // A new configuration change is accepted only once this index is applied.
  Index pending_conf_index_;

  ReadRounds reads_;

  // State of the WAL writes. Each write has a sequence number, Output::persist_seq.
  uint64_t next_seq_ = 1;
  uint64_t persisted_seq_ = 0;
  uint64_t last_sync_seq_ = 0;  // The latest write that requires a sync.
  std::deque<SyncInFlight> syncs_;  // The writes that require a sync and are not durable yet.
  uint64_t snapshot_seq_ = 0;  // The write in flight that holds a received snapshot, or 0.
  std::optional<Snapshot> snapshot_;  // A received snapshot for the next Output.
  HardState prev_hard_state_;  // The hard state as of the last Output.
  // Messages passed to SendAfterPersist() since the last Output.
  std::vector<Message> after_persist_;
  std::deque<HeldMessage> held_;

  // Work that is collected for the next Output.
  std::vector<Message> messages_;
  std::vector<Entry> loaded_;  // Committed entries that were read back from the WAL to be applied.
  bool apply_log_requested_ = false;
  std::vector<ReadResult> read_results_;
  std::vector<LogRequest> log_requests_;
  std::vector<MemberId> snapshot_requests_;
  std::optional<Conflict> conflict_;
  SoftState prev_soft_state_;
};

}  // namespace mainstay::raft
