// server::PendingProposals: a proposal from its arrival until its entry is committed. It is held
// until the core takes it, and then waits in a table by request id.
//
// Invariants  I1 proposals reach the core in the order of their arrival.
//             I2 a request is answered here if it fails; otherwise its waiter leaves with its entry.
// Threads     Submit(), inbox_size(): any. All else: "raft".
// Errors      Never proposed: kTooManyRequests, kNotLeader, kNoLeader, kContextDeadlineExceeded.
//             Proposed, and may still be applied: kTimeout and its two variants.
// Limits      kProposalsPendingMax in the inbox; 4,096 proposals or 64 MiB held for other members.
#pragma once

#include <chrono>
#include <optional>
#include <span>
#include <vector>

#include "base/common/metrics.h"
#include "member/replication/driver_context.h"

namespace mainstay::server {

class PendingProposals {
 public:
  PendingProposals(DriverContext& context, MetricRegistry& metrics);

  void Submit(std::span<PendingProposal> proposals);
  // Holds proposals that another member forwarded while the core has nowhere to put them.
  void HoldForwarded(std::vector<raft::Entry> entries);
  // Offers held proposals to the core. True if it did anything.
  bool Run();
  // The core may take now what it refused before.
  void Retry() { retry_ = !held_.empty(); }
  // The request that waits for `entry` on this member, if any.
  std::optional<Waiter> OnCommitted(const raft::Entry& entry);
  void OnNewLeader(MonoTime now) { unsettled_leader_since_ = now; }
  void OnElected(MonoTime now) { elected_at_ = now; }
  // Fails what has timed out. `leaderless` is the time since a known leader was lost.
  void Tick(MonoTime now, std::chrono::nanoseconds leaderless);
  // Also refuses all later proposals.
  void FailAll(Error error);

  size_t size() const { return waiters_.size() + held_.size(); }
  size_t inbox_size() const { return inbox_.size(); }

 private:
  struct ProposedConfChange {
    uint64_t id;
    Buffer data;
    MonoTime deadline;
  };

  void RefuseFenced();
  void Await(PendingProposal& proposal);
  void FailLostWithLeader(MonoTime now);
  Error TimeoutError(const Waiter& waiter) const;
  void Fail(Waiter& waiter, Error error);
  void ForgetConfChange(uint64_t id);

  DriverContext& c_;
  Counter& failed_total_;
  BoundedQueue<PendingProposal> inbox_{kProposalsPendingMax};
  std::vector<PendingProposal> held_;
  bool retry_ = false;
  WaitTable waiters_;
  std::vector<ProposedConfChange> conf_changes_;  // of this member, oldest first
  bool repeat_conf_change_ = false;
  Term last_committed_term_;
  MonoTime elected_at_{0};  // when this member last became leader
  // When the leader changed, until the requests from before that have been failed.
  std::optional<MonoTime> unsettled_leader_since_;
};

}  // namespace mainstay::server
