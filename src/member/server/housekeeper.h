// member::Housekeeper runs a member's periodic tasks on the timer thread. Most of them propose Raft
// entries: publishing the member's name and client URLs, setting the cluster version, revoking
// expired leases, checkpointing leases, and auto compaction. It also drains the Mailbox, and
// drives the timers of other components.
//
// Role        The housekeeper changes replicated state only by proposing Raft entries.
// Threads     RunOnce() and NextWake() run on the timer thread. All other methods are
//             thread-safe.
// Limits      Each periodic task has at most one proposal outstanding, except for publishing and
//             lease revocation. A lease::RevocationWindow limits the revocations.
#pragma once

#include <atomic>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "member/context/context.h"
#include "member/repair/lineage_guard.h"
#include "member/replication/consensus.h"
#include "member/server/auto_compactor.h"
#include "member/server/leader_calls.h"
#include "member/server/server.h"
#include "member/server/version_monitor.h"
#include "store/lease/lessor.h"
#include "store/lease/revocation_window.h"

namespace mainstay::member {

class Housekeeper : public Task {
 public:
  // The rest of the member, as the housekeeper sees it. All methods run on the timer thread.
  class Host {
   public:
    virtual ~Host() = default;
    // Returns true once the startup checks allow the member to publish its name and client URLs.
    virtual bool MayPublish() const = 0;
    // Advances the checks and repairs, and calls FreeSpace(). Called about once per second.
    virtual void Maintain() = 0;
    // Flushes the store, deletes old WAL entries and collects the garbage of the value log. Each
    // step starts only if it is due. Called whenever SharedState::wal_grew is set.
    virtual void FreeSpace() = 0;
  };
  Housekeeper(const Context& context,
              Host& host,
              Consensus& consensus,
              lease::Lessor& lessor,
              const mvcc::Store& store,
              LeaderCalls& leader_calls,
              LineageGuard& lineage);

  bool RunOnce() override;
  MonoTime NextWake() const override;

  // Returns true once the member has published its name and client URLs through Raft.
  bool ready() const { return ready_.load(std::memory_order_acquire); }
  // Calls `then` once, when the member becomes ready, or immediately if it is ready already.
  void OnReady(absl::AnyInvocable<void()> then);
  // Reports that this member was removed from the cluster. The member shuts down a second later.
  void OnRemoved();

 private:
  // The periodic tasks that propose Raft entries.
  enum class PeriodicTask : uint64_t { kPublish, kVersion, kCompact, kCheckpoint };
  static constexpr size_t kPeriodicTaskCount = 4;
  // State of the latest attempt to publish this member's name and client URLs.
  struct PublishAttempt {
    uint64_t term = 0;  // The Raft term of the attempt, or 0 if there was no attempt yet.
    // The number of snapshots that this member had installed (SharedState::installs) when it made
    // the attempt. A later snapshot may skip over the proposed entry, so the member then proposes
    // again.
    uint64_t installs = 0;
    MonoTime repeat_at = kNever;
    std::chrono::nanoseconds pause{0};  // Doubles with each repetition, up to an election timeout.
  };

  // `revision` is the target revision, if the proposal was a compaction.
  void OnProposalDone(PeriodicTask task, int64_t revision, Error error);
  bool Due(MonoTime* at, std::chrono::nanoseconds every, MonoTime now);
  void Publish(MonoTime now);
  void DecideVersion(MonoTime now);
  void RevokeExpiredLeases(MonoTime now);
  void OnRevoked(Error error, std::chrono::nanoseconds apply_took);
  void CheckpointLeases(MonoTime now);
  void Compact(MonoTime now);
  // Proposes `request` on behalf of a periodic task. OnProposalDone() later receives the result.
  // Returns false without proposing if the task's previous proposal is still outstanding or has
  // just failed. This restriction does not apply to kPublish. If `only_term` is not 0, the proposal
  // fails unless this member is the leader of that term.
  bool ProposeForTask(PeriodicTask task,
                      RequestKind kind,
                      Buffer request,
                      int64_t revision,
                      MonoTime now,
                      Term only_term);
  bool Outstanding(PeriodicTask task) const { return outstanding_[static_cast<size_t>(task)]; }
  // Returns true if this member is the leader and its Raft thread is not stalled. A stalled leader
  // may have been replaced without knowing it, and its lease deadlines then lack the newest
  // renewals. Acting on them would expire leases that are still alive.
  bool IsActiveLeader(MonoTime now) const;

  const Context& c_;
  Host& host_;
  Consensus& consensus_;
  lease::Lessor& lessor_;
  const mvcc::Store& store_;
  LeaderCalls& leader_calls_;
  LineageGuard& lineage_;
  std::atomic<bool> ready_{false};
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
  lease::RevocationWindow revocations_;
  MonoTime next_maintenance_{0};
  Counter& leases_expired_;
  Gauge& expiry_backlog_;
};

}  // namespace mainstay::member
