// PendingProposals tracks each proposal from its arrival until its Raft entry commits. A proposal
// is held in a list until the Raft core accepts it. It then waits in a table, keyed by request ID.
//
// Invariants  I1 Proposals reach the Raft core in the order in which they arrived.
//             I2 This class replies only to requests that fail. When an entry commits, its waiter
//                is passed to the applier, which replies.
// Threads     Any thread may call Submit() and inbox_size(). The other methods run on the raft
//             thread.
// Errors      kTooManyRequests, kNotLeader, kNoLeader and kContextDeadlineExceeded mean that the
//             request was never proposed. After kTimeout, kTimeoutDueToLeaderFail or
//             kTimeoutDueToConnectionLost, the request may still be applied.
// Limits      The inbox holds kProposalsPendingMax proposals. At most 4,096 proposals or 64 MiB are
//             held for other members.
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

  // Moves `proposals` into the inbox. Those that do not fit fail with kTooManyRequests.
  void Submit(std::span<PendingProposal> proposals);
  // Holds proposals that another member forwarded while the Raft core cannot accept them, because
  // there is no leader or leadership is being transferred. Drops proposals beyond the limit.
  void HoldForwarded(std::vector<raft::Entry> entries);
  // Offers the held proposals to the Raft core. Returns true if there was anything to offer.
  bool Run();
  // Makes the next Run() offer the held proposals again. Call it when the Raft core may accept
  // proposals that it rejected before.
  void Retry() { retry_ = !held_.empty(); }
  // Removes and returns the request on this member that waits for the committed `entry`, if any.
  std::optional<Waiter> OnCommitted(const raft::Entry& entry);
  // Records that the leader has changed.
  void OnNewLeader(MonoTime now) { unsettled_leader_since_ = now; }
  // Records that this member has become the leader.
  void OnElected(MonoTime now) { elected_at_ = now; }
  // Fails the proposals that have timed out. `leaderless` is the time since the last leader was
  // lost, or 0 while there is a leader.
  void Tick(MonoTime now, std::chrono::nanoseconds leaderless);
  // Fails all pending proposals with `error` and rejects all later proposals.
  void FailAll(Error error);

  size_t size() const { return waiters_.size() + held_.size(); }
  size_t inbox_size() const { return inbox_.size(); }

 private:
  struct ProposedConfChange {
    uint64_t id;
    Buffer data;
    MonoTime deadline;
  };

  // Fails the held proposals whose `only_term` is not a term that this member currently leads.
  void RefuseFenced();
  // Moves the waiter of a proposal that the Raft core has accepted into the wait table.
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
  // This member's uncommitted changes, oldest first.
  std::vector<ProposedConfChange> conf_changes_;
  bool repeat_conf_change_ = false;
  Term last_committed_term_;
  MonoTime elected_at_{0};  // When this member last became the leader.
  // When the leader last changed. It is reset once FailLostWithLeader() has failed the requests
  // that started before the change.
  std::optional<MonoTime> unsettled_leader_since_;
};

}  // namespace mainstay::server
