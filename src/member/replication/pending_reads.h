// PendingReads holds linearizable reads while they wait for a leader and then for their read index.
// Reads that arrive together form a group and share one ReadIndex request. The applier completes
// the reads once it has applied the read index.
//
// Threads     Any thread may call Submit() and inbox_size(). The other methods run on the raft
//             thread.
// Errors      A read can fail with kTooManyRequests, kTimeout or kNoLeader.
// Limits      At most kReadsPendingMax reads wait, in this class and in the applier together.
// Sources     Raft thesis, section 6.4.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <vector>

#include "base/common/metrics.h"
#include "member/replication/driver_context.h"

namespace mainstay::member {

class PendingReads {
 public:
  PendingReads(DriverContext& context, MetricRegistry& metrics);

  // Queues a read, or fails it with kTooManyRequests if too many reads are waiting.
  void Submit(Responder responder);
  // Puts all queued reads into one group, and sends a single ReadIndex request for the group.
  // Returns true if there were any reads.
  bool Run();
  // Sends a ReadIndex request for each group of waiting reads that does not have a request in
  // flight yet. Does nothing if there is no leader.
  void RequestReadIndexes();
  // Handles the result of a ReadIndex request. On success, the reads that shared the request are
  // passed to the applier. Otherwise they ask the next leader.
  void OnResult(const raft::ReadResult& result);
  // Fails the reads that have timed out. `leaderless` is how long this member has had no leader, or
  // 0 if it has one. Once it reaches an election timeout, all waiting reads fail with kNoLeader.
  void Tick(MonoTime now, std::chrono::nanoseconds leaderless);
  // Fails all pending reads with `error` and rejects all later reads.
  void FailAll(Error error);

  // Returns true if some read waits for its read index.
  bool waiting() const { return !groups_.empty(); }
  size_t inbox_size() const { return inbox_.size(); }

 private:
  struct Group {
    std::vector<PendingRead> reads;
    bool requested = false;  // True while the Raft core has a ReadIndex request for the group.
  };
  void Fail(PendingRead& read, Error error, Counter& counter);

  DriverContext& c_;
  Counter& slow_total_;
  Counter& failed_total_;
  Inbox<PendingRead> inbox_{c_, kReadsPendingMax};
  // StampSender uses the token 0 for its own ReadIndex requests, whose results do not come here.
  uint64_t next_token_ = 1;
  // The waiting reads, grouped by ReadIndex request. The key is the request's token. Tokens
  // increase, so the oldest group is first.
  std::map<uint64_t, Group> groups_;
};

}  // namespace mainstay::member
