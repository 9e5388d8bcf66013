// server::Member: the Server of production and of the simulator: the parts, put together.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "apply/applier.h"
#include "repair/corruption.h"
#include "repair/store_repair.h"
#include "replication/proposer.h"
#include "replication/raft_driver.h"
#include "replication/snapshot_receiver.h"
#include "replication/snapshot_sender.h"
#include "replication/wal_task.h"
#include "request/authorize.h"
#include "request/jobs.h"
#include "request/logins.h"
#include "request/request_ids.h"
#include "request/tracked_pool.h"
#include "server/housekeeper.h"
#include "server/leader_calls.h"
#include "server/member_metrics.h"
#include "server/peer_calls.h"
#include "server/peer_host.h"
#include "server/server.h"
#include "storage/boot.h"
#include "storage/store_registry.h"
#include "watch/store_history.h"

namespace mainstay::server {

class Member : public Server, private watch::HeaderSource {
 public:
  Member(Options options, Environment env, BootResult boot);
  ~Member() override;

  void Start() override;
  void Stop() override;

  bool ready() const override { return housekeeper_.ready(); }
  void OnReady(absl::AnyInvocable<void()> then) override { housekeeper_.OnReady(std::move(then)); }
  void OnFatal(absl::AnyInvocable<void(const Status&)> then) override {
    shared_.fatal.OnRaise(std::move(then));
  }
  void OnNotServing(absl::AnyInvocable<void()> then) override { not_serving_ = std::move(then); }
  HeaderInfo Header() const override;
  MemberStatus GetStatus() const override;
  HealthInfo GetHealth() const override;
  bool has_leader() const override { return shared_.leader.load(std::memory_order_relaxed) != 0; }
  bool is_learner() const override { return shared_.is_learner.load(std::memory_order_relaxed); }
  bool store_ok() const override { return shared_.repair.store_ok(); }
  const Options& options() const override { return options_; }

  void Propose(std::span<Proposal> batch, std::span<Error> outcomes) override;
  Error CheckQuota(RequestKind kind, std::string_view request) override {
    return proposer_.CheckQuota(static_cast<uint32_t>(kind), request);
  }

  mvcc::ReadView View() const override { return boot_.store->View(); }
  bool ReadBarrierInline() const override;
  Error ReadBarrier(ReplyTo reply_to, MonoTime deadline) override;
  const Authorizer& authorizer() const override { return authorizer_; }
  Logins& logins() override { return logins_; }
  std::shared_ptr<const auth::View> Users() const override { return boot_.users->view(); }

  std::optional<Reply> LeaseRenew(LeaseId id, ReplyTo reply_to) override;
  std::optional<Reply> LeaseTimeToLive(LeaseId id, bool keys, ReplyTo reply_to) override;
  std::vector<LeaseId> Leases() const override { return boot_.lessor->Leases(); }
  std::vector<std::string> LeaseKeys(LeaseId id) const override { return boot_.lessor->Keys(id); }

  watch::Hub& hub() override { return hub_; }
  std::shared_ptr<const membership::View> Members() const override { return boot_.cluster->view(); }
  std::optional<Reply> ChangeMembers(MemberChange change, ReplyTo reply_to) override;

  Error Defragment(ReplyTo reply_to) override;
  Error Hash(ReplyTo reply_to) override;
  Error HashKv(int64_t revision, ReplyTo reply_to) override;
  PinnedState PinState() const override;
  std::optional<Reply> MoveLeader(MemberId target, ReplyTo reply_to) override;
  void HandOver(absl::AnyInvocable<void(bool handed_over)> done) override;
  std::optional<Reply> Downgrade(DowngradeAction action,
                                 std::string_view version,
                                 ReplyTo reply_to) override;

  // For other members, which ask because this one leads: never asked on. member_leases.cc
  std::optional<Reply> LeaseRenewHere(LeaseId id, ReplyTo reply_to) {
    return TryRenew({.id = id, .reply_to = reply_to, .from_member = true});
  }
  std::optional<Reply> LeaseTimeToLiveHere(LeaseId id, bool keys, ReplyTo reply_to) {
    return TryTimeToLive({.id = id, .reply_to = reply_to, .keys = keys, .from_member = true});
  }
  // For members that compare their state, and for one that lost its store: false if it knows more
  // of the log than this one has applied.
  StateFacts Facts() const { return {applier_.hash_samples(), compaction_hashes_.All()}; }
  bool GiveStore(const StoreRequest& request);
  Deferred& deferred() { return deferred_; }
  PeerCalls& peer_calls() { return peer_calls_; }

 private:
  // watch::HeaderSource
  uint64_t cluster_id() const override { return cluster_id_.value(); }
  uint64_t member_id() const override { return boot_.self.value(); }
  uint64_t raft_term() const override {
    return shared_.applied_term.load(std::memory_order_acquire);
  }

  raft::CoreOptions CoreOptions() const;
  RaftDriver::Params DriverParams();
  Housekeeper::Params HousekeeperParams();
  SnapshotSender::Params SenderParams();
  SnapshotReceiver::Params ReceiverParams();
  Applier::Params ApplierParams();
  MemberMetrics::Sources MetricSources();
  int64_t DbSize() const;
  int64_t DbSizeInUse() const;
  Reply NewReply(Error error = Error::kOk) const;
  transport::Members PeerMembers() const;
  // member_maintenance.cc
  CorruptionMonitor::Params CorruptionParams();
  LogRepair::Params LogRepairParams();
  StoreRepair::Params StoreRepairParams();
  void RaiseCorruptAlarm(MemberId member);
  void HashForCheck(int64_t revision, CorruptionMonitor::HashThen then);
  void SaveIndex();
  // Flush, log release, a look at this member's health; "timer", once a second.
  void Maintain();
  void NoteHealth();
  void MaybeFlush(MonoTime now);
  void MaybeTuneStore();
  void MaybeReleaseLog();
  // member_leases.cc
  struct RenewAsk {
    LeaseId id;
    ReplyTo reply_to;
    bool from_member = false;
    bool waited = false;         // for this member's store and its leadership
    uint64_t cleared_round = 0;  // see lease::Lessor::Renew()
  };
  struct TimeToLiveAsk {
    LeaseId id;
    ReplyTo reply_to;
    bool keys = false;
    bool from_member = false;
    bool waited = false;
  };
  std::optional<Reply> TryRenew(RenewAsk ask);
  std::optional<Reply> RenewAfterBarrier(RenewAsk ask);
  std::optional<Reply> RenewAfterClearingCheckpoint(RenewAsk ask);
  std::optional<Reply> ResumeRenew(RenewAsk ask, Error error);
  std::optional<Reply> AskLeaderToRenew(RenewAsk ask);
  std::optional<Reply> TryTimeToLive(TimeToLiveAsk ask);
  std::optional<Reply> AskLeaderForTimeToLive(const TimeToLiveAsk& ask);
  std::optional<Reply> AskLeader(LeaderCalls::Question question);
  bool ApplyLags() const;
  bool MustConfirmLeadership() const;
  std::optional<Reply> AfterBarrier(ReplyTo reply_to,
                                    absl::AnyInvocable<std::optional<Reply>(Error)> then);
  // member_cluster.cc
  size_t HealthyVoters(const membership::View& cluster) const;
  Error MayAdd(const MemberChange& change) const;
  Error MayRemove(MemberId id) const;
  std::optional<Reply> ProposeChange(const MemberChange& change, ReplyTo reply_to);
  std::optional<Reply> MoveThenRemove(MemberChange change, ReplyTo reply_to);
  std::optional<Reply> Promote(MemberChange change, ReplyTo reply_to);
  std::optional<Reply> PromoteChecked(const MemberChange& change, Error checked, ReplyTo reply_to);
  std::optional<Reply> AskLeaderToPromote(const MemberChange& change, ReplyTo reply_to);
  void OnOwnRemoval();
  // member_maintenance.cc
  void HashCompaction(CompactionBegun begun);
  std::optional<Reply> DowngradeTo(DowngradeAction action, std::string target, ReplyTo reply_to);
  std::optional<Reply> ProposeDowngrade(bool enabled, std::string target, ReplyTo reply_to);

  // ---- constant after construction
  const Options options_;
  Environment env_;
  StoreRegistry stores_;  // outlives the store in boot_
  BootResult boot_;
  const ClusterId cluster_id_;

  // ---- the parts, in order of construction
  SharedState shared_;
  CompactionHashes compaction_hashes_;
  WalQueue wal_queue_;
  ApplyQueue apply_queue_;
  RequestIds ids_;
  Logins logins_;
  const Authorizer authorizer_;
  watch::StoreHistory history_;
  // Of those parts whose jobs borrow them; closed before they go.
  TrackedPool pool_;
  TrackedPool upkeep_pool_;
  watch::Hub hub_;
  RaftDriver driver_;
  Proposer proposer_;
  LeaderCalls leader_calls_;
  WalTask wal_task_;
  Applier applier_;
  Housekeeper housekeeper_;
  Jobs jobs_;
  Deferred deferred_;
  SnapshotSender snapshot_sender_;
  SnapshotReceiver snapshot_receiver_;
  PeerCalls peer_calls_;
  LogRepair log_repair_;
  PeerHost peer_host_;
  CorruptionMonitor corruption_;
  StoreRepair store_repair_;

  // ---- the owner's
  bool started_ = false;
  bool stopped_ = false;
  std::unique_ptr<TaskHandle> raft_handle_;
  std::unique_ptr<TaskHandle> wal_handle_;
  std::unique_ptr<TaskHandle> apply_handle_;
  std::unique_ptr<TaskHandle> timer_handle_;

  // ---- "timer"
  Index marked_;                 // up to where the log has a snapshot mark
  const Index replay_end_;       // where the log found at boot ended
  Index flush_asked_;            // applied when the last flush was asked for
  bool replay_flushed_ = false;  // the log's tail found at boot was looked at
  MonoTime flush_at_{0};
  absl::AnyInvocable<void()> not_serving_;
  bool was_serving_ = false;

  // ---- any thread
  std::atomic<int> defragmenting_{0};
  std::atomic<bool> stops_{false};
  MemberMetrics metrics_;
};

// Server::Open() with a log of the caller's.
StatusOr<std::unique_ptr<Server>> OpenWithLog(Options options,
                                              Environment env,
                                              const LogOpener& open_log);

}  // namespace mainstay::server
