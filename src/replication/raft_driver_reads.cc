// Linearizable reads: groups that wait for a leader, then for their read index (thesis 6.4).
#include <utility>

#include "replication/raft_driver.h"

namespace mainstay::server {

bool RaftDriver::DrainReads() {
  if (!reads_.PopAll(&popped_reads_)) {
    return false;
  }
  ReadGroup& group = read_groups_[next_token_++];
  group.reads.swap(popped_reads_);
  AskReads();
  return true;
}

// Groups that the core does not have yet, once there is a leader to ask.
void RaftDriver::AskReads() {
  if (core_.leader() == raft::kNoMember) {
    return;
  }
  for (auto& [token, group] : read_groups_) {
    if (!group.asked) {
      group.asked = true;
      core_.ReadIndex(token);
    }
  }
}

void RaftDriver::FailReads(ReadGroup& group, Error error) {
  for (const PendingRead& read : group.reads) {
    failed_reads_.Add();
    replies_.Fail(read.reply_to, error);
  }
  shared_.reads_pending.fetch_sub(group.reads.size());
  group.reads.clear();
}

void RaftDriver::ExpireReads(MonoTime now) {
  const bool cut_off = LeaderlessFor(now) >= options_.election_timeout;
  for (auto it = read_groups_.begin(); it != read_groups_.end();) {
    ReadGroup& group = it->second;
    const size_t expired = std::erase_if(group.reads, [&](const PendingRead& read) {
      if (read.deadline > now && !cut_off) {
        return false;
      }
      slow_reads_.Add();
      replies_.Fail(read.reply_to, cut_off ? Error::kNoLeader : Error::kTimeout);
      return true;
    });
    shared_.reads_pending.fetch_sub(expired);
    it = group.reads.empty() ? read_groups_.erase(it) : std::next(it);
  }
}

void RaftDriver::HandleReads(const std::vector<raft::ReadResult>& reads) {
  for (const raft::ReadResult& result : reads) {
    const auto it = read_groups_.find(result.token);
    if (it == read_groups_.end()) {
      continue;  // all of its reads have timed out
    }
    if (result.outcome == raft::ReadOutcome::kNoLeader) {
      it->second.asked = false;
      continue;
    }
    if (result.outcome == raft::ReadOutcome::kLeaderChanged) {
      FailReads(it->second, Error::kLeaderChanged);
    } else {
      ApplyItem item;
      item.kind = ApplyItem::Kind::kReads;
      item.reads = std::make_unique<ReadBatch>();
      item.reads->index = result.index;
      item.reads->reads = std::move(it->second.reads);
      to_apply_.push_back(std::move(item));
    }
    read_groups_.erase(it);
  }
}

}  // namespace mainstay::server
