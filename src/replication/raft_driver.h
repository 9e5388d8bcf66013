// server::RaftDriver: runs raft::Core. Owns time, proposals that wait for a leader or for their
// entry, and read rounds.
//
// Role        Fed by Server (proposals, reads, transfers), WalTask (persisted), Applier (applied,
//             conf changes) and the transport. Feeds WalTask and Applier.
// Invariants  I1 nothing here waits for a disk, a lock held over a disk call, or another thread.
//             I2 a waiter is answered once: here when it fails or times out, else by the Applier,
//                which gets it with its entry.
// Threads     RunOnce(), NextWake(): "raft". Propose(), Read(), Transfer(), Configure(): any.
// Errors      kContextDeadlineExceeded: never proposed because there was no leader. kTimeout*:
//             proposed, not applied in time; it may still be.
// Limits      kProposalsPendingMax proposals not yet taken by the core, kReadsPendingMax reads.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "common/metrics.h"
#include "env/clock.h"
#include "env/executor.h"
#include "raft/core.h"
#include "request/options.h"
#include "request/queues.h"
#include "request/replier.h"
#include "request/shared_state.h"
#include "storage/durable_log.h"
#include "transport/peers.h"

namespace mainstay::server {

// What the links have to say of a peer.
struct PeerReport {
  enum class Kind : uint8_t {
    kUnreachable,
    kConnected,
    kDisconnected,
    kSnapshotSent,
    kSnapshotFailed,
  };
  Kind kind = Kind::kUnreachable;
  MemberId peer;
};

// A wish to move leadership: from this member to another, or to this member.
struct PendingTransfer {
  MemberId to;  // kNoMember: the voter that holds most of the log, of equals the longest connected
  ReplyTo reply_to;
  MonoTime deadline{0};
  MemberId from = {};  // who led when it began
};

struct PendingLearnerCheck {
  MemberId learner;
  ReplyTo reply_to;
};

class RaftDriver : public Task {
 public:
  struct Params {
    const Options& options;
    Clock& clock;
    MetricRegistry& metrics;
    SharedState& shared;
    WalQueue& wal;
    ApplyQueue& apply;
    const DurableLog& log;              // read back where memory has let go
    WorkPool& pool;                     // must drop its jobs before the driver goes
    transport::Peers* peers = nullptr;  // null: this member is alone
    raft::CoreOptions core;
    raft::InitialState initial;
    // A follower needs a snapshot: SendSnapshot(), or Report() of kSnapshotFailed. Must not block.
    std::function<void(MemberId)> need_snapshot = nullptr;
    // The core has found that data was lost: returns what this member ends with.
    std::function<Status(raft::Conflict)> on_conflict = nullptr;
  };
  explicit RaftDriver(Params params);

  bool RunOnce() override;
  MonoTime NextWake() const override;
  Cost cost() const override;

  // How many of `proposals`, from the front, were taken.
  size_t Propose(std::span<PendingProposal> proposals);
  bool Read(PendingRead read);
  // Answers with kOk once the successor leads. kNotLeader: this member is neither leader nor
  // successor, or there is no leader. kBadLeaderTransferee: `to` has no vote. kUnhealthy: no other
  // voter is connected. kLeaderTransferTimeout: it did not take over within an election timeout, or
  // by the deadline. False: kTransfersPendingMax wait already.
  bool Transfer(PendingTransfer transfer);
  // May it vote? kOk, kNotLeader (only the leader knows), kMemberNotFound, kLearnerNotReady. False:
  // kTransfersPendingMax wait already.
  bool CheckLearner(PendingLearnerCheck check);
  // The applier asks for a configuration change; the answer comes through TakeConfAnswer(), after a
  // wake-up.
  void Configure(ConfRequest request);
  std::optional<StatusOr<raft::ConfState>> TakeConfAnswer();
  // The log on disk no longer holds entries up to `index`.
  void CompactLog(Index index);
  // A message from another member, already authenticated by the transport. False: the inbox is
  // full, drop it.
  bool Step(raft::Message message);
  // For those that need_snapshot() named.
  void SendSnapshot(OutgoingSnapshot snapshot);
  // The only way in for a kSnap.
  void InstallSnapshot(IncomingSnapshot snapshot);
  // Any thread. Of "unreachable" one may be dropped while thousands wait: the next one says it
  // again.
  void Report(PeerReport report);
  // Answers everything that still waits. REQUIRES: no thread runs this task any more.
  void FailAll(Error error);

  static constexpr size_t kMessagesPendingMax = 4096;
  static constexpr size_t kTransfersPendingMax = 64;

 private:
  struct ReadGroup {
    std::vector<PendingRead> reads;
    bool asked = false;  // the core has it; else it waits for a leader
  };

  bool Tick(MonoTime now);
  bool PollPersisted();
  bool PollApplied();
  bool DrainMessages();
  void StepOrPark(raft::Message message);
  bool DrainTransfers();
  void BeginTransfer(PendingTransfer transfer);
  bool SettleTransfers(MonoTime now);
  MemberId FittestSuccessor() const;
  void MaybeShortenElectionTimeout();
  // raft_driver_membership.cc
  bool DrainLearnerChecks();
  Error LearnerReadiness(MemberId learner) const;
  void NoteConfProposed(const PendingProposal& proposal);
  void NoteCommitted(const raft::Entry& entry);
  void ForgetConf(uint64_t id);
  void RetryConf();
  bool DrainReports();
  bool DrainOutgoing();
  void Offer(const OutgoingSnapshot& snapshot);
  bool DrainIncoming();
  void Install(IncomingSnapshot& incoming);
  bool SwitchStore(IncomingSnapshot& incoming);
  bool FinishSwitch();
  // Once apply has done all that it was given before.
  void InstallBehind(std::shared_ptr<PreparedStore> prepared);
  void SendBesideLog(const OutgoingSnapshot& snapshot);
  bool ConnectedSince(MonoTime since) const;
  bool QuorumConnectedSince(MonoTime since) const;
  bool DrainLogReads();
  void ReadLog(const raft::LogRequest& request);
  bool DrainProposals();
  bool DrainReads();
  void CampaignIfAlone();
  void TryPropose();
  void RefuseFenced();
  std::chrono::nanoseconds LeaderlessFor(MonoTime now) const;
  void SettleLeaderChange(MonoTime now);
  void Expire(MonoTime now);
  void ExpireReads(MonoTime now);
  Error TimeoutError(const Waiter& waiter) const;
  void AskReads();

  void HandleOutput(raft::Output output);
  void HandleMessages(std::vector<raft::Message> messages);
  void HandlePersist(raft::Output& output);
  void FlushToApply();
  void NoteWaiting(size_t at_least);
  void HandleCommitted(std::vector<raft::Entry>& committed);
  void HandleReads(const std::vector<raft::ReadResult>& reads);
  void HandleSoftState(const raft::SoftState& state);
  void FailReads(ReadGroup& group, Error error);
  bool SoleVoter() const;
  void UpdateGauges();

  // ---- constant
  const Options& options_;
  Clock& clock_;
  SharedState& shared_;
  WalQueue& wal_;
  ApplyQueue& apply_;
  transport::Peers* const peers_;
  const std::function<void(MemberId)> need_snapshot_;
  const std::function<Status(raft::Conflict)> on_conflict_;
  const DurableLog& log_;
  WorkPool& pool_;
  const MemberId self_;
  const std::chrono::nanoseconds tick_;

  // ---- inboxes
  ProposalQueue proposals_{kProposalsPendingMax};
  ReadQueue reads_{kReadsPendingMax};
  BoundedQueue<ConfRequest> conf_requests_{1};
  BoundedQueue<StatusOr<raft::ConfState>> conf_answers_{1};
  BoundedQueue<raft::Message> messages_{kMessagesPendingMax};
  BoundedQueue<PendingTransfer> transfers_{kTransfersPendingMax};
  BoundedQueue<PendingLearnerCheck> learner_checks_{kTransfersPendingMax};
  BoundedQueue<PeerReport> reports_{kMessagesPendingMax};
  struct LogRead {
    raft::LogRequest request;
    StatusOr<std::vector<raft::Entry>> entries;
  };
  // Bounded by the members, and by SnapshotReceiver.
  BoundedQueue<OutgoingSnapshot> outgoing_{kMessagesPendingMax};
  BoundedQueue<IncomingSnapshot> incoming_{kMessagesPendingMax};
  // One per reader at most.
  BoundedQueue<LogRead> log_reads_{kMessagesPendingMax};
  std::atomic<uint64_t> compact_to_{0};

  // ---- "raft"
  raft::Core core_;
  raft::ConfState conf_state_;
  raft::SoftState soft_;
  MonoTime next_tick_;
  MonoTime led_since_{0};  // when this member last became leader
  uint64_t last_persisted_seq_ = 0;
  bool wal_is_behind_ = false;  // "wal" was not woken for what needs no sync
  uint64_t last_applied_ = 0;
  uint64_t compacted_to_ = 0;
  bool announced_leading_ = false;     // as last sent to the applier
  std::vector<PendingProposal> held_;  // not taken by the core yet, in order of arrival
  bool retry_held_ = false;
  std::vector<PendingTransfer> transferring_;      // all to the core's transferee
  std::vector<PendingProposal> conf_outstanding_;  // conf changes of this member, oldest first
  bool conf_again_ = false;                        // one of them may have become an empty entry
  Term last_committed_term_;
  bool seen_leader_ = false;     // since the start
  MonoTime leader_since_{0};     // of the present leader, or the last one
  bool leader_changed_ = false;  // requests from before leader_since_ were not looked through yet
  WaitTable waiters_;
  std::vector<raft::LogRequest>
      log_reads_refused_;  // the pool was full: asked again at the next tick
  uint64_t next_token_ = 1;
  std::map<uint64_t, ReadGroup> read_groups_;  // by token, oldest first
  Replier replies_;
  std::vector<PendingProposal> popped_proposals_;
  std::vector<PendingRead> popped_reads_;
  std::vector<ApplyItem> to_apply_;
  std::vector<OutgoingSnapshot> outgoing_early_;             // ahead of the core's applied index
  std::map<MemberId, std::shared_ptr<SpooledFile>> images_;  // for kSnaps on their way out of core_
  std::set<MemberId> unreadable_for_;  // peers that need a snapshot although the log reaches back
  std::shared_ptr<PreparedStore> offered_;  // goes with the snapshot of the next Output, if any
  struct Installing {
    uint64_t seq;
    std::shared_ptr<PreparedStore> prepared;
  };
  std::deque<Installing> installing_;  // until the log starts behind them
  // A store that takes the place of a faulty one while the log stays; until it is the one in use on
  // disk.
  std::optional<IncomingSnapshot> switching_;
  uint64_t installs_sent_ = 0;  // to apply

  // ---- metrics
  Gauge& has_leader_;
  Gauge& is_leader_;
  Counter& leader_changes_;
  Gauge& committed_total_;
  Gauge& pending_total_;
  Counter& failed_total_;
  Counter& slow_reads_;
  Counter& failed_reads_;
};

}  // namespace mainstay::server
