// server::Housekeeper: what a member does unasked, by proposing it: publish itself, decide the
// cluster version, end leases, compact by itself, take back its own NOSPACE alarm, checkpoint
// leases.
//
// Role        Decides by clock and proposes; nothing here changes state but through the log.
// Threads     RunOnce(), NextWake(): "timer". OnNotServing(): before the start. All else: any.
// Limits      One proposal of a kind outstanding; lease revocations as many as a round may take
//             (lease::Lessor::expired_batch_max()).
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "base/common/queue.h"
#include "base/env/executor.h"
#include "member/repair/history_guard.h"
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
    HistoryGuard& history;
    transport::Peers* peers;
    MemberId self;
    std::function<HealthInfo()> health;
    std::function<void()> maintain;     // flush and log release; called about once a second
    std::function<void()> free_space;   // called after OnLogGrowth()
    std::function<bool()> may_publish;  // false: something still has to be looked at first
  };
  explicit Housekeeper(Params params);

  bool RunOnce() override;
  MonoTime NextWake() const override;

  bool ready() const { return ready_.load(std::memory_order_acquire); }
  // Calls `then` once: when the member has published itself, or at once if it has.
  void OnReady(absl::AnyInvocable<void()> then);
  // As Server::OnNotServing().
  void OnNotServing(absl::AnyInvocable<void()> then) { not_serving_ = std::move(then); }
  // This member was removed from the cluster. It ends a moment later.
  void OnRemoved();
  // Schedules a call of Params::free_space. Large requests can write hundreds of megabytes between
  // two rounds of maintenance. Any thread.
  void OnLogGrowth();

 private:
  enum class PeriodicTask : uint64_t { kPublish, kVersion, kCompact, kRevoke, kClearAlarm, kCheckpoint };
  static constexpr size_t kPeriodicTaskCount = 6;
  struct ProposalResult {
    PeriodicTask task;
    int64_t revision;  // of kCompact
    Error error;
  };
  // The latest proposal of this member's attributes.
  struct PublishAttempt {
    uint64_t term = 0;      // 0 = none was made
    uint64_t installs = 0;  // SharedState::installs at that time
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
  // True if taken; then OnProposalDone() follows. Only kRevoke and kPublish may be outstanding twice.
  bool ProposeForTask(
      PeriodicTask task, RequestKind kind, Buffer request, int64_t revision, MonoTime now, Term only_term);
  bool Outstanding(PeriodicTask task) const { return outstanding_[static_cast<size_t>(task)]; }
  bool IsActiveLeader(MonoTime now) const;

  Params p_;
  BoundedQueue<ProposalResult> results_;
  std::atomic<bool> ready_{false};
  std::atomic<bool> log_grew_{false};
  std::atomic<MonoTime> shutdown_at_{kNever};
  Mutex mu_;
  std::vector<absl::AnyInvocable<void()>> on_ready_ ABSL_GUARDED_BY(mu_);

  // ---- "timer"
  bool outstanding_[kPeriodicTaskCount] = {};
  MonoTime retry_at_[kPeriodicTaskCount] = {};
  PublishAttempt publish_;
  AutoCompactor compactor_;
  VersionMonitor versions_;
  MonoTime next_lease_round_{0};
  MonoTime next_checkpoint_{0};
  MonoTime next_space_check_{0};
  MonoTime next_maintenance_{0};
  MonoTime low_since_ = kNever;  // usage is well below the quota since then
  std::vector<ProposalResult> popped_;
  absl::AnyInvocable<void()> not_serving_;
  bool was_serving_ = true;  // so that a member that never had a leader is reported too
  Counter& leases_expired_;
};

}  // namespace mainstay::server
