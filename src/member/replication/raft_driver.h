// server::RaftDriver: runs raft::Core. Each round feeds the core with ticks, messages and the progress
// of the other tasks, and then carries out what it produced. Requests wait in the driver's parts.
//
// Role        Fed by Proposer, WalTask (persisted), Applier (applied, configuration changes) and the
//             transport. Feeds WalTask, Applier and the transport.
// Invariants  I1 nothing here waits for a disk, a lock held over a disk call, or another thread.
//             I2 the persisted and the applied position never move back.
// Threads     RunOnce(), NextWake(): "raft". FailAll(): the owner. All else: any.
// Limits      4,096 messages with 256 MiB of entries, and 64 learner checks, in their inboxes. The
//             parts have their own limits.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "base/common/metrics.h"
#include "base/env/executor.h"
#include "member/datadir/durable_log.h"
#include "member/replication/driver_context.h"
#include "member/replication/leader_transfers.h"
#include "member/replication/pending_proposals.h"
#include "member/replication/pending_reads.h"
#include "member/replication/snapshot_traffic.h"

namespace mainstay::server {

// What the links report about a peer.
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

class RaftDriver : public Task {
 public:
  struct Params {
    const Options& options;
    Clock& clock;
    MetricRegistry& metrics;
    SharedState& shared;
    const DurableLog& log;              // for entries that are no longer in memory
    WorkPool& pool;                     // must drop its jobs before the driver goes
    transport::Peers* peers = nullptr;  // null: this member is alone
    raft::CoreOptions core;
    raft::InitialState initial;
    // A follower needs a snapshot: answered by snapshots().Send() or by Report(). Must not block.
    std::function<void(MemberId)> need_snapshot = nullptr;
    // The core has found that data was lost: returns what this member ends with.
    std::function<Status(raft::Conflict)> on_conflict = nullptr;
  };
  explicit RaftDriver(Params params);

  bool RunOnce() override;
  MonoTime NextWake() const override { return next_tick_; }
  Cost cost() const override;

  PendingProposals& proposals() { return proposals_; }
  PendingReads& reads() { return reads_; }
  LeaderTransfers& transfers() { return transfers_; }
  SnapshotTraffic& snapshots() { return snapshots_; }

  // "apply" has reached a configuration change. It is woken when the core has it, and
  // ConsumeConfigured() then returns true once.
  void Configure(ConfRequest request);
  bool ConsumeConfigured() { return configured_.exchange(false); }
  // The log on disk no longer holds entries up to `index`.
  void CompactLog(Index index);
  // A message from another member, which the transport has authenticated. False: the inbox is full.
  bool Step(raft::Message message);
  // kUnreachable is dropped while thousands of reports wait; the links repeat it.
  void Report(PeerReport report);
  // A sync has not returned for an election timeout.
  bool disk_stalled() const { return disk_stalled_.load(); }
  // Answers everything that still waits. REQUIRES: no thread runs this task any more.
  void FailAll(Error error);

 private:
  static constexpr size_t kMessagesPendingMax = 4096;
  static constexpr size_t kMessageBytesPendingMax = 256 << 20;
  struct LogRead {
    raft::LogRequest request;
    StatusOr<std::vector<raft::Entry>> entries;
  };
  struct Instruments {
    Gauge& has_leader;
    Gauge& is_leader;
    Counter& leader_changes;
    Gauge& committed;
    Gauge& pending;
  };

  // ---- input to the core; true if there was any
  bool Tick(MonoTime now);
  bool PollPersisted();
  bool PollApplied();
  void OnMessage(raft::Message& message);
  void OnReport(const PeerReport& report);
  void OnLogRead(LogRead& read);
  void CampaignIfAlone();
  void MaybeShortenElectionTimeout();

  // ---- output of the core
  bool HandleAllOutput();
  void HandleOutput(raft::Output output);
  void HandleSoftState(const raft::SoftState& state);
  void HandlePersist(raft::Output& output);
  void HandleCommitted(std::vector<raft::Entry>& committed);
  void ReadLog(const raft::LogRequest& request);
  void FlushToApply();

  bool SoleVoter() const;

  // ---- constant
  const std::function<void(MemberId)> need_snapshot_;
  const std::function<Status(raft::Conflict)> on_conflict_;
  const DurableLog& log_;
  WorkPool& pool_;
  const Instruments metrics_;

  // ---- the core, and the parts around it
  DriverContext c_;
  PendingProposals proposals_;
  PendingReads reads_;
  LeaderTransfers transfers_{c_};
  SnapshotTraffic snapshots_;

  // ---- any thread
  Inbox<raft::Message> messages_{c_, kMessagesPendingMax};
  std::atomic<size_t> message_bytes_{0};  // of the entries in `messages_`
  Inbox<PeerReport> reports_{c_, kMessagesPendingMax};
  Inbox<LogRead> log_reads_{c_};  // one for each member at most
  Inbox<ConfRequest> conf_requests_{c_, 1};
  std::atomic<bool> configured_{false};
  std::atomic<uint64_t> compact_to_{0};
  std::atomic<bool> disk_stalled_{false};

  // ---- "raft"
  MonoTime next_tick_;
  uint64_t last_persisted_seq_ = 0;
  uint64_t last_applied_ = 0;
  uint64_t compacted_to_ = 0;
  bool wal_is_behind_ = false;  // "wal" was not woken for a write that needs no sync
  bool seen_leader_ = false;    // since the start
  std::vector<raft::LogRequest> log_reads_refused_;  // by a full pool; repeated at the next tick
};

}  // namespace mainstay::server
