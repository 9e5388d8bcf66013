// server::Housekeeper runs a member's periodic tasks on the timer thread. Most of them propose Raft
// entries: publishing the member's name and client URLs, setting the cluster version, revoking
// expired leases, checkpointing leases, auto compaction, and clearing the member's own NOSPACE
// alarm. It also drives the timers of other components, such as LeaderCalls and LineageGuard.
//
// Role        The housekeeper changes replicated state only by proposing Raft entries.
// Threads     RunOnce() and NextWake() run on the timer thread. OnNotServing() must be called
//             before the task starts. All other methods are thread-safe.
// Limits      Each periodic task has at most one proposal outstanding, except for publishing and
//             lease revocation. One round revokes at most lease::Lessor::expired_batch_max()
//             leases.
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "base/common/queue.h"
#include "base/env/executor.h"
#include "member/repair/lineage_guard.h"
#include "member/replication/consensus.h"
#include "member/request/alarms.h"
#include "member/server/auto_compactor.h"
#include "member/server/leader_calls.h"
#include "member/server/server.h"
#include "member/server/version_monitor.h"
#include "store/lease/lessor.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

class Housekeeper : public Task {
 public:
  struct Params {
    const Options& options;
    Clock& clock;
    MetricRegistry& metrics;
    SharedState& shared;
    Consensus& consensus;
    lease::Lessor& lessor;
    membership::Cluster& cluster;
    Alarms& alarms;
    LeaderCalls& leader_calls;
    LineageGuard& lineage;
    transport::Peers* peers;
    MemberId self;
    std::function<HealthInfo()> health;
    // Runs the member's maintenance, such as flushing the store. Called about once per second.
    std::function<void()> maintain;
    std::function<void()> free_space;  // Frees disk space. Called soon after each OnLogGrowth().
    // Returns true once the startup checks allow the member to publish its name and client URLs
    // through Raft.
    std::function<bool()> may_publish;
  };
  explicit Housekeeper(Params params);

  bool RunOnce() override;
  MonoTime NextWake() const override;

  // Returns true once the member has published its name and client URLs through Raft.
  bool ready() const { return ready_.load(std::memory_order_acquire); }
  // Calls `then` once, when the member becomes ready, or immediately if it is ready already.
  void OnReady(absl::AnyInvocable<void()> then);
  // Implements Server::OnNotServing().
  void OnNotServing(absl::AnyInvocable<void()> then) { not_serving_ = std::move(then); }
  // Reports that this member was removed from the cluster. The member shuts down a second later.
  void OnRemoved();
  // Reports that the WAL has grown, and schedules a call of Params::free_space. Freeing space only
  // once per second would not be enough, because large requests can write hundreds of megabytes in
  // that time.
  void OnLogGrowth();

 private:
  // The periodic tasks that propose Raft entries.
  enum class PeriodicTask : uint64_t {
    kPublish,
    kVersion,
    kCompact,
    kRevoke,
    kClearAlarm,
    kCheckpoint
  };
  static constexpr size_t kPeriodicTaskCount = 6;
  // The result of a periodic task's proposal.
  struct ProposalResult {
    PeriodicTask task;
    int64_t revision;  // The target revision, if the proposal was a compaction.
    Error error;
  };
  // State of the latest attempt to publish this member's name and client URLs.
  struct PublishAttempt {
    uint64_t term = 0;  // The Raft term of the attempt, or 0 if there was no attempt yet.
    // The number of snapshots that this member had installed (SharedState::installs) when it made
    // the attempt. A later snapshot may skip over the proposed entry, so the member then proposes
    // again.
    uint64_t installs = 0;
    MonoTime repeat_at = kNever;
    std::chrono::nanoseconds pause{0};
  };

  bool DrainResults(MonoTime now);
  void OnProposalDone(const ProposalResult& result, MonoTime now);
  bool Due(MonoTime* at, std::chrono::nanoseconds every, MonoTime now);
  void Maintain();
  void Publish(MonoTime now);
  void DecideVersion(MonoTime now);
  void RevokeExpiredLeases(MonoTime now);
  void CheckpointLeases(MonoTime now);
  void Compact(MonoTime now);
  void MaybeClearNoSpaceAlarm(MonoTime now);
  // Proposes `request` on behalf of a periodic task. OnProposalDone() later receives the result.
  // Returns false without proposing if the task's previous proposal is still outstanding or has
  // just failed. This restriction does not apply to kRevoke and kPublish.
  bool ProposeForTask(PeriodicTask task,
                      RequestKind kind,
                      Buffer request,
                      int64_t revision,
                      MonoTime now,
                      Term only_term);
  bool Outstanding(PeriodicTask task) const { return outstanding_[static_cast<size_t>(task)]; }
  // Returns true if this member is the leader and its Raft thread is not stalled.
  bool IsActiveLeader(MonoTime now) const;

  Params p_;
  BoundedQueue<ProposalResult> results_;
  std::atomic<bool> ready_{false};
  std::atomic<bool> log_grew_{false};
  std::atomic<MonoTime> shutdown_at_{kNever};
  Mutex mu_;
  std::vector<absl::AnyInvocable<void()>> on_ready_ ABSL_GUARDED_BY(mu_);

  // The fields below are used only on the timer thread.
  bool outstanding_[kPeriodicTaskCount] = {};
  MonoTime retry_at_[kPeriodicTaskCount] = {};
  PublishAttempt publish_;
  AutoCompactor compactor_;
  VersionMonitor versions_;
  MonoTime next_lease_round_{0};
  MonoTime next_checkpoint_{0};
  MonoTime next_space_check_{0};
  MonoTime next_maintenance_{0};
  // The time at which the store's size fell below kLowPercent of the quota. kNever unless this
  // member has a NOSPACE alarm and the size is still that low.
  MonoTime low_since_ = kNever;
  std::vector<ProposalResult> popped_;
  absl::AnyInvocable<void()> not_serving_;
  // The value of HealthInfo::serving at the last check. When that value changes to false,
  // `not_serving_` is called. The initial value is true, so that `not_serving_` is also called on a
  // member that never finds a leader.
  bool was_serving_ = true;
  Counter& leases_expired_;
};

}  // namespace mainstay::server
