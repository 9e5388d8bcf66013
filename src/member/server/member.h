// server::Member is the implementation of the Server interface, used both in production and in the
// simulator. It constructs the components of a member, starts and stops them, and forwards each
// call to the responsible component. server.h documents the methods.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "member/apply/applier.h"
#include "member/datadir/boot.h"
#include "member/datadir/store_registry.h"
#include "member/repair/corruption.h"
#include "member/repair/lineage_guard.h"
#include "member/repair/store_repair.h"
#include "member/replication/proposer.h"
#include "member/replication/raft_driver.h"
#include "member/replication/snapshot_receiver.h"
#include "member/replication/snapshot_sender.h"
#include "member/replication/wal_task.h"
#include "member/request/authorize.h"
#include "member/server/admin_parts.h"
#include "member/server/cluster_status.h"
#include "member/server/downgrade.h"
#include "member/server/flush_scheduler.h"
#include "member/server/housekeeper.h"
#include "member/server/leader_calls.h"
#include "member/server/lease_handover.h"
#include "member/server/lease_router.h"
#include "member/server/member_metrics.h"
#include "member/server/membership_changes.h"
#include "member/server/peer_calls.h"
#include "member/server/peer_host.h"
#include "member/server/server.h"
#include "member/server/space_monitor.h"
#include "member/server/store_jobs.h"
#include "member/state/logins.h"
#include "member/state/tracked_pool.h"
#include "store/watch/store_history.h"

namespace mainstay::server {

class Member : public Server, private watch::HeaderSource {
 public:
  // Builds a member from the state that Boot() recovered. Nothing runs until Start() is called.
  Member(Options options, Environment env, BootResult boot);
  ~Member() override;

  void Start() override;
  void Stop() override;

  bool ready() const override { return housekeeper_.ready(); }
  void OnReady(absl::AnyInvocable<void()> then) override { housekeeper_.OnReady(std::move(then)); }
  void OnFatal(absl::AnyInvocable<void(const Status&)> then) override {
    shared_.fatal.OnRaise(std::move(then));
  }
  void OnNotServing(absl::AnyInvocable<void()> then) override {
    housekeeper_.OnNotServing(std::move(then));
  }
  HeaderInfo Header() const override;
  MemberStatus GetStatus() const override;
  void ClusterStatus(Responder responder) override { status_.Collect(std::move(responder)); }
  void AskOtherMembers(std::string_view method,
                       std::string_view request,
                       std::chrono::nanoseconds timeout,
                       absl::AnyInvocable<void(std::vector<AdminPart>)> then) override {
    admin_parts_.Ask(method, request, timeout, std::move(then));
  }
  void SetAdminPartHandler(AdminPartHandler handler) override {
    admin_parts_.SetHandler(std::move(handler));
  }
  HealthInfo GetHealth() const override;
  bool has_leader() const override { return shared_.leadership.has_leader(); }
  bool is_learner() const override { return applier_.is_learner(); }
  bool store_ok() const override { return shared_.repair.store_ok(); }
  // Returns false while reads from the store keep failing with disk errors. Thread-safe.
  bool store_readable() const { return stores_.backend()->read_error().ok(); }
  uint64_t stores_installed() const override { return shared_.installs.load(); }
  const Options& options() const override { return options_; }
  void CheckInvariants() const override;

  void Propose(std::span<Proposal> batch) override { proposer_.Propose(batch); }
  Error CheckQuota(RequestKind kind, std::string_view request) override {
    return proposer_.CheckQuota(kind, request);
  }
  const SpaceState& space() const override { return space_; }

  mvcc::ReadView View() const override { return boot_.store->View(); }
  bool ReadBarrierInline() const override { return shared_.ViewIsLinearizable(); }
  void ReadBarrier(Responder responder) override { proposer_.ReadBarrier(std::move(responder)); }
  const Authorizer& authorizer() const override { return authorizer_; }
  Logins& logins() override { return logins_; }
  std::shared_ptr<const auth::View> Users() const override { return boot_.users->view(); }

  void LeaseRenew(LeaseId id, Responder responder) override {
    leases_.Renew(id, LeaseRouter::From::kClient, std::move(responder));
  }
  void LeaseTimeToLive(LeaseId id, bool keys, Responder responder) override {
    leases_.TimeToLive(id, keys, LeaseRouter::From::kClient, std::move(responder));
  }
  std::vector<LeaseId> Leases() const override { return boot_.lessor->Leases(); }
  std::vector<std::string> LeaseKeys(LeaseId id) const override { return boot_.lessor->Keys(id); }
  const lease::Lessor& lessor() const override { return *boot_.lessor; }

  watch::Hub& hub() override { return hub_; }
  std::shared_ptr<const membership::View> Members() const override { return boot_.cluster->view(); }
  Lineage lineage() const override { return lineage_guard_.lineage(); }
  void ChangeMembers(MemberChange change, Responder responder) override {
    membership_.Change(std::move(change), std::move(responder));
  }

  void Defragment(Responder responder) override { jobs_.Defragment(std::move(responder)); }
  void Hash(Responder responder) override { jobs_.Hash(std::move(responder)); }
  void HashKv(int64_t revision, Responder responder) override {
    jobs_.HashKv(revision, std::move(responder));
  }
  PinnedState PinState() const override { return applier_.Pin(); }
  StatusOr<std::vector<raft::Entry>> ReadLog(Index from, Index to, size_t bytes_max) const override;
  void MoveLeader(MemberId target, Responder responder) override {
    membership_.MoveLeader(target, std::move(responder));
  }
  void HandOver(absl::AnyInvocable<void(bool handed_over)> done) override;
  void Downgrade(DowngradeAction action, std::string_view version, Responder responder) override {
    RunDowngrade(*boot_.cluster, proposer_, action, std::string(version), std::move(responder));
  }

  // The methods below are used by PeerCalls to serve requests from other members.
  LineageGuard& lineage_guard() { return lineage_guard_; }
  const StatusCollector& status() const { return status_; }
  AdminParts& admin_parts() { return admin_parts_; }
  LeaseRouter& lease_router() { return leases_; }
  LeaseHandover& lease_handover() { return lease_handover_; }
  // Returns recent hashes of this member's state, including those computed at compactions. Peers
  // compare them with their own to detect divergence.
  HashSummary Facts() { return {applier_.hash_samples(), jobs_.compaction_hashes().All()}; }
  // Starts sending a snapshot to a member whose store is faulty. Returns false and sends nothing if
  // this member's applied index is below `request.at`.
  bool GiveStore(const StoreRequest& request);

 private:
  // Implementation of watch::HeaderSource.
  uint64_t cluster_id() const override { return cluster_id_.value(); }
  uint64_t member_id() const override { return boot_.self.value(); }
  uint64_t raft_term() const override {
    return shared_.applied_term.load(std::memory_order_acquire);
  }

  // These methods assemble the constructor arguments of the components.
  raft::CoreOptions CoreOptions() const;
  LineageGuard::Params LineageGuardParams();
  watch::Hub::Params HubParams();
  SpaceGate::Params SpaceGateParams();
  RaftDriver::Params DriverParams();
  Housekeeper::Params HousekeeperParams();
  SnapshotSender::Params SenderParams();
  SnapshotReceiver::Params ReceiverParams();
  Applier::Params ApplierParams();
  MemberMetrics::Sources MetricSources();
  FlushScheduler::Params FlushSchedulerParams();
  CorruptionMonitor::Params CorruptionParams();
  LogRepair::Params LogRepairParams();
  StoreRepair::Params StoreRepairParams();
  SplitGuard::Params SplitGuardParams();
  PeerHost::Params PeerHostParams();

  int64_t DbSize() const;
  int64_t DbSizeInUse() const;
  transport::Members PeerMembers() const;
  void RestartIfDiskErrorsMayHavePassed(MonoTime now);
  void RaiseCorruptAlarm(MemberId member);
  // Advances the corruption checks and any repair of the store or the WAL, and calls FreeSpace().
  // Runs on the timer thread once per second.
  void Maintain();
  // Frees disk space by flushing the store, deleting old WAL entries, and garbage collecting the
  // value log. Each step starts only if it is due. Runs on the timer thread.
  void FreeSpace();

  struct Repairs {
    LogRepair log;
    CorruptionMonitor corruption;
    StoreRepair store;
  };

  // These fields are set by the constructor and never reassigned.
  const Options options_;
  Environment env_;
  // Owns the store's backend. It is declared before `boot_`, because the backend must outlive the
  // MVCC store in `boot_`.
  StoreRegistry stores_;
  BootResult boot_;
  const ClusterId cluster_id_;

  // The components, in order of construction.
  SharedState shared_;
  Logins logins_;
  const Authorizer authorizer_;
  watch::StoreHistory history_;
  // The jobs in these two thread pools hold pointers to other fields of Member. The destructor
  // therefore closes both pools before any field is destroyed.
  TrackedPool pool_;
  TrackedPool maintenance_pool_;
  LineageGuard lineage_guard_;
  watch::Hub hub_;
  SpaceState space_{options_};
  SpaceGate space_gate_;
  RaftDriver driver_;
  Proposer proposer_;
  LeaderCalls leader_calls_;
  WalTask wal_task_;
  Applier applier_;
  Housekeeper housekeeper_;
  StoreJobs jobs_;
  FlushScheduler flush_scheduler_;
  SpaceMonitor space_monitor_;
  StatusCollector status_;
  AdminParts admin_parts_{*this, env_.peers};
  LeaseRouter leases_;
  LeaseHandover lease_handover_{
      {options_, env_.clock, shared_, *boot_.lessor, proposer_, env_.peers}};
  MembershipChanges membership_;
  SnapshotSender snapshot_sender_;
  SnapshotReceiver snapshot_receiver_;
  Repairs repairs_;
  SplitGuard split_guard_;
  PeerHost peer_host_;
  MemberMetrics metrics_;

  // The two fields below are used only by the thread that calls Start() and Stop(). `tasks_` is
  // empty before Start() and after Stop().
  std::vector<std::unique_ptr<TaskHandle>> tasks_;
  bool stopped_ = false;
};

// Like Server::Open(), but calls `open_log` to open the Raft log instead of opening the default
// WAL.
StatusOr<std::unique_ptr<Server>> OpenWithLog(Options options,
                                              Environment env,
                                              const LogOpener& open_log);

}  // namespace mainstay::server
