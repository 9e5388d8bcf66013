// server::PendingReads: linearizable reads that wait for a leader, and then for their read index
// (Raft thesis 6.4). Reads that arrive together share one round. "apply" answers them.
//
// Threads  Submit(), inbox_size(): any. All else: "raft".
// Errors   kTooManyRequests, kTimeout, kNoLeader, kLeaderChanged.
// Limits   kReadsPendingMax, here and in "apply" together.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <vector>

#include "base/common/metrics.h"
#include "member/replication/driver_context.h"

namespace mainstay::server {

class PendingReads {
 public:
  PendingReads(DriverContext& context, MetricRegistry& metrics);

  void Submit(Responder responder);
  // Makes a group of the new reads. True if there were any.
  bool Run();
  // Gives the core the groups that it does not have yet, if there is a leader to ask.
  void AskLeader();
  void OnResult(const raft::ReadResult& result);
  // Fails what has timed out. `leaderless` is the time since a known leader was lost.
  void Tick(MonoTime now, std::chrono::nanoseconds leaderless);
  // Also refuses all later reads.
  void FailAll(Error error);

  size_t inbox_size() const { return inbox_.size(); }

 private:
  struct Group {
    std::vector<PendingRead> reads;
    bool asked = false;
  };
  void Fail(PendingRead& read, Error error, Counter& counter);

  DriverContext& c_;
  Counter& slow_total_;
  Counter& failed_total_;
  Inbox<PendingRead> inbox_{c_, kReadsPendingMax};
  uint64_t next_token_ = 1;
  std::map<uint64_t, Group> groups_;  // by token, oldest first
};

}  // namespace mainstay::server
