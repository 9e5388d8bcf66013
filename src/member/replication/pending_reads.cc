#include "member/replication/pending_reads.h"

#include <memory>
#include <utility>

namespace mainstay::member {

PendingReads::PendingReads(DriverContext& context, MetricRegistry& metrics)
    : c_(context),
      slow_total_(metrics.AddCounter(
          "etcd_server_slow_read_indexes_total",
          "The total number of pending read indexes not in sync with leader's or "
          "timed out read index requests.")),
      failed_total_(metrics.AddCounter("etcd_server_read_indexes_failed_total",
                                       "The total number of failed read indexes seen.")) {}

void PendingReads::Submit(Responder responder) {
  PendingRead read{std::move(responder), c_.clock.Now() + c_.options.request_timeout()};
  // The counter also covers the reads that wait in the applier, which the inbox does not see.
  if (c_.shared.reads_pending.fetch_add(1) >= kReadsPendingMax ||
      !inbox_.TryPost(std::move(read))) {
    c_.shared.reads_pending.fetch_sub(1);
    // NOLINTNEXTLINE(bugprone-use-after-move): TryPost() does not move its argument when it fails.
    read.responder.Send(Error::kTooManyRequests);
  }
}

bool PendingReads::Run() {
  Group group;
  if (!inbox_.PopAll(&group.reads)) {
    return false;
  }
  groups_.emplace(next_token_++, std::move(group));
  RequestReadIndexes();
  return true;
}

void PendingReads::RequestReadIndexes() {
  // The core would fail the reads at once. They wait instead, so that an election does not fail
  // them.
  if (c_.core.leader() == raft::kNoMember) {
    return;
  }
  for (auto& [token, group] : groups_) {
    if (!std::exchange(group.requested, true)) {
      c_.core.ReadIndex(token);
    }
  }
}

void PendingReads::OnResult(const raft::ReadResult& result) {
  const auto found = groups_.find(result.token);
  if (found == groups_.end()) {
    return;  // All reads that waited for this ReadIndex result have already timed out.
  }
  Group& group = found->second;
  if (result.outcome != raft::ReadOutcome::kOk) {
    // The leader was lost or has changed. The reads ask again instead of failing, because any index
    // that a leader confirms later is valid for them too. Without a leader, RequestReadIndexes()
    // asks once there is one.
    group.requested = c_.core.leader() != raft::kNoMember;
    if (group.requested) {
      c_.core.ReadIndex(result.token);
    }
    return;
  }
  ApplyItem& item = c_.to_apply.emplace_back();
  item.kind = ApplyItem::Kind::kReads;
  item.reads = std::make_unique<ReadBatch>(ReadBatch{result.index, std::move(group.reads)});
  groups_.erase(found);
}

void PendingReads::Tick(MonoTime now, std::chrono::nanoseconds leaderless) {
  // A member that stays without a leader is probably partitioned. An early error lets its clients
  // try another member, and a read is always safe to repeat. A shorter wait than an election
  // timeout would fail reads during an ordinary election.
  const bool cut_off = leaderless >= c_.options.election_timeout;
  for (auto it = groups_.begin(); it != groups_.end();) {
    std::erase_if(it->second.reads, [&](PendingRead& read) {
      if (read.deadline > now && !cut_off) {
        return false;
      }
      Fail(read, cut_off ? Error::kNoLeader : Error::kTimeout,
           cut_off ? failed_total_ : slow_total_);
      return true;
    });
    it = it->second.reads.empty() ? groups_.erase(it) : std::next(it);
  }
}

void PendingReads::Fail(PendingRead& read, Error error, Counter& counter) {
  counter.Add();
  // A failed read never reaches the applier, which counts down for the successful ones.
  MS_CHECK_GT(c_.shared.reads_pending.fetch_sub(1), 0u);
  c_.replies.Add(read.responder, error);
}

void PendingReads::FailAll(Error error) {
  inbox_.Close();
  Run();  // Moves the reads of the inbox into `groups_`.
  for (auto& [token, group] : std::exchange(groups_, {})) {
    for (PendingRead& read : group.reads) {
      Fail(read, error, failed_total_);
    }
  }
}

}  // namespace mainstay::member
