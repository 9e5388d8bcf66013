// Components constructs the parts of a member and connects them. A part calls the parts that were
// constructed before it directly. It reaches later parts through a named interface, which this
// class implements. Only member/server uses this header. Other code uses Server.
//
// Threads     Each interface says on which threads it is called.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/tracked_pool.h"
#include "member/apply/applier.h"
#include "member/context/context.h"
#include "member/context/peer_routes.h"
#include "member/datadir/boot.h"
#include "member/datadir/store_registry.h"
#include "member/repair/corruption.h"
#include "member/repair/lineage_guard.h"
#include "member/repair/log_repair.h"
#include "member/repair/split_guard.h"
#include "member/repair/store_repair.h"
#include "member/replication/proposer.h"
#include "member/replication/raft_driver.h"
#include "member/replication/snapshot_receiver.h"
#include "member/replication/snapshot_sender.h"
#include "member/replication/wal_task.h"
#include "member/request/authorize.h"
#include "member/server/disk_monitor.h"
#include "member/server/emergency_compactor.h"
#include "member/server/flush_scheduler.h"
#include "member/server/health_monitor.h"
#include "member/server/housekeeper.h"
#include "member/server/leader_calls.h"
#include "member/server/lease_handover.h"
#include "member/server/lease_router.h"
#include "member/server/member_metrics.h"
#include "member/server/membership_changes.h"
#include "member/server/peer_host.h"
#include "member/server/quota_repeater.h"
#include "member/server/read_relay.h"
#include "member/server/server.h"
#include "member/server/space_monitor.h"
#include "member/server/store_jobs.h"
#include "member/state/logins.h"
#include "store/watch/store_history.h"

namespace mainstay::member {

class Components final : public watch::HeaderSource,
                         public ReplicationHost,
                         public ApplyEvents,
                         public RepairHost,
                         public FlushScheduler::Host,
                         public Housekeeper::Host {
 public:
  // Builds a member from the state that Boot() recovered. Nothing runs until Server::Start().
  Components(Options settings, Environment environment, BootResult recovered);
  ~Components() override;

  // Returns the members that the peer transport should connect to, and those that it must reject.
  transport::Members PeerMembers() const;
  // Returns the size of the store with its garbage, in bytes. As in etcd, it is never less than
  // DbSizeInUse(), and the difference is what a defragmentation removes. So values count with their
  // size before compression.
  int64_t DbSize() const;
  // Estimates the size that the data would have in an etcd database file. The estimate includes
  // leases, users and roles.
  int64_t DbSizeInUse() const;
  // Returns the store's disk space in bytes, rounded up to the next MiB.
  uint64_t DiskBytes() const;
  // Returns the stored alarms, and NOSPACE for this member while its store is full, sorted.
  std::vector<AlarmMember> ActiveAlarms() const;
  // Implements Server::OnCompaction().
  void OnCompaction(std::function<void()> then);

  // ---- watch::HeaderSource
  ResponseHeader Header() const override {
    return {.cluster_id = cluster_id_,
            .member_id = boot.self,
            .raft_term = shared.applied_term.load(std::memory_order_acquire)};
  }

  // ---- ReplicationHost
  void OnSnapshotNeeded(MemberId peer) override;
  Status OnConflict(raft::Conflict conflict) override { return log_repair.OnConflict(conflict); }
  void OnHandedOver(Term term, MonoTime fault_began) override {
    lease_handover.Send(term, fault_began, [] {});
  }
  void OnHealth(const HealthVerdict& verdict) override { health_monitor.Publish(verdict); }
  PinnedState PinState() override { return applier.Pin(); }
  Status AdmitSnapshot(MemberId from, Index index, int64_t revision) override {
    return lineage_guard.AdmitSnapshot(from, index, revision);
  }

  // ---- ApplyEvents
  void OnOverQuota() override { proposer.RaiseNoSpace(); }
  void OnCompactionBegun(CompactionBegun begun) override;
  void BeforePublish(std::string_view entry) override { lineage_guard.BeforePublishEntry(entry); }
  void OnMembersChanged() override;
  void OnRemoved() override { housekeeper.OnRemoved(); }
  void OnStoreFailed(const Status& error) override { store_repair.OnFatalStoreError(error); }
  // The faulty store's hashes would make the new store seem to differ from its peers too.
  void OnFaultyStoreReplaced() override { jobs.compaction_hashes().Clear(); }

  // ---- RepairHost
  bool IsReady() const override { return housekeeper.ready(); }
  bool HoldsData() const override;
  StatusOr<WallTime> LastWriteTime() const override;
  bool IsReceivingSnapshot() const override { return snapshot_receiver.busy(); }
  bool HasCorruptAlarm() const override { return boot.alarms->corrupt(); }
  HashSummary StateHashes() override {
    return {applier.hash_samples(), jobs.compaction_hashes().All()};
  }
  void ReadBarrier(Responder responder) override { proposer.ReadBarrier(std::move(responder)); }
  void HashKv(int64_t revision, Responder responder) override {
    jobs.HashKv(revision, std::move(responder));
  }
  void HandOver(absl::AnyInvocable<void(bool)> done) override { changes.HandOver(std::move(done)); }
  void RaiseCorruptAlarm(MemberId member) override;
  void OnDiverged(const std::string& reason) override { store_repair.Diverged(reason); }

  // ---- FlushScheduler::Host
  std::optional<raft::SnapshotMeta> MetaAt(Index index) override { return applier.MetaAt(index); }
  std::optional<Index> HoldFrom() override { return snapshot_sender.HoldFrom(); }
  void CompactLog(Index index) override { driver.CompactLog(index); }

  // ---- Housekeeper::Host
  bool MayPublish() const override;
  void Maintain() override;
  void FreeSpace() override;

  const Options options;
  const Environment env;
  // Owns the store's backend, which must outlive the MVCC store in `boot`.
  StoreRegistry stores;
  BootResult boot;
  // All use of `env.peers` goes through the router, which relays around broken links.
  const std::unique_ptr<transport::Peers> router;
  SharedState shared;
  Mailbox mailbox{shared.timer};
  TrackedPool pool{env.pool};
  TrackedPool maintenance_pool{env.maintenance_pool};
  const Context context;

  // The parts, in order of construction. They are destroyed in the reverse order, so a part may
  // keep a reference to any earlier one.
  HealthMonitor health_monitor;
  Logins logins;
  const Authorizer authorizer;
  PeerRoutes routes;
  LineageGuard lineage_guard;
  watch::StoreHistory store_history;
  ReadRelay read_relay;
  watch::Hub hub;
  SpaceState space;
  WriteExaminer examiner;
  SpaceGate space_gate;
  RaftDriver driver;
  Proposer proposer;
  LeaderCalls leader_calls;
  WalTask wal_task;
  Applier applier;
  Housekeeper housekeeper;
  StoreJobs jobs;
  FlushScheduler flush_scheduler;
  SpaceMonitor space_monitor;
  EmergencyCompactor emergency_compactor;
  QuotaRepeater quota_repeater;
  LeaseRouter leases;
  LeaseHandover lease_handover;
  MembershipChanges changes;
  SnapshotSender snapshot_sender;
  SnapshotReceiver snapshot_receiver;
  DiskMonitor disk_monitor;
  LogRepair log_repair;
  CorruptionMonitor corruption;
  StoreRepair store_repair;
  SplitGuard split_guard;
  const std::unique_ptr<transport::Host> peer_host;

 private:
  // Returns an error if peers must not get a hash or a copy of this member's store.
  Status CheckStoreForPeers() const;
  void RestartIfDiskErrorsMayHavePassed(MonoTime now);

  const ClusterId cluster_id_;
  MemberMetrics metrics_;
  bool was_short_of_space_ = false;  // Used only on the timer thread.
  Mutex compaction_mu_;
  std::function<void()> on_compaction_ ABSL_GUARDED_BY(compaction_mu_);
};

}  // namespace mainstay::member
