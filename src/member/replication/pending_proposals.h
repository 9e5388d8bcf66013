// PendingProposals tracks each proposal from its arrival until its Raft entry commits. A proposal
// passes through three stages. Another thread puts it into the inbox. The raft thread then "holds"
// it in a list until the Raft core accepts it. Finally it waits for its commit in a table that is
// keyed by request ID.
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
  // Keeps proposals that another member forwarded, so that Run() can pass them to the Raft core
  // later. It is called while the core would drop them, because there is no leader or leadership is
  // being transferred. If too many proposals are waiting already, the new ones are dropped.
  void HoldForwarded(std::vector<raft::Entry> entries);
  // Passes the waiting proposals to the Raft core. Those that the core cannot accept now stay in
  // `held_`. Returns true if there were any proposals to pass.
  bool Run();
  // Makes the next Run() pass the proposals that the Raft core rejected earlier to the core again.
  // Call it when the reason may be gone, for example after a leader was elected.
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

  // Fails, with kNotLeader, each proposal in `held_` that is restricted to one term (`only_term`)
  // if this member is not the leader of that term.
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
  // The configuration changes that this member has proposed and that are not committed yet, oldest
  // first.
  std::vector<ProposedConfChange> conf_changes_;
  bool repeat_conf_change_ = false;
  Term last_committed_term_;
  MonoTime elected_at_{0};  // When this member last became the leader.
  // The time of the last leader change. It is reset to nullopt once FailLostWithLeader() has failed
  // the requests that started before that change.
  std::optional<MonoTime> unsettled_leader_since_;
};

}  // namespace mainstay::server
