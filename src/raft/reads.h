// ReadRounds batches linearizable reads into ReadIndex rounds, and tracks the rounds in progress.
//
// In a round, a leader notes its commit index and sends heartbeats with a new ID, which a quorum
// must echo. A follower sends the ID to its leader. A read cannot join a round that has begun,
// because that round's index may be too old for it. A response counts for its own round and for all
// earlier rounds, because their reads began before its request was sent.
//
// Invariants  Round IDs are never reused. They start at a random number, so that a response from
//             before a restart is not mistaken for a new one. Each local read gets exactly one
//             result.
// Threads     ReadRounds is not thread-safe. Only the Core that owns it uses it.
// Sources     Raft paper 8. Raft thesis 6.4.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <vector>

#include "raft/types.h"

namespace mainstay::raft {

// A kReadIndex request from another member. `context` is the sender's ID for the request, which the
// leader echoes in its response.
struct RemoteRead {
  MemberId from;
  Buffer context;
};

// A batch of linearizable reads that share one read index. The leader confirms its leadership for
// all of them with a single round of heartbeats.
struct ReadRound {
  uint64_t id = 0;
  // On a leader, the commit index at the start of the heartbeat round. It becomes the read index.
  Index index;
  // This member's own reads, each identified by the token that was passed to Core::ReadIndex().
  std::vector<uint64_t> tokens;
  std::vector<RemoteRead> remotes;
  // The members whose heartbeat responses have echoed this round's ID or a later one.
  std::map<MemberId, bool> acks;
};

class ReadRounds {
 public:
  // Each round costs a heartbeat to every follower. The limit keeps a leader whose followers do not
  // respond from sending ever more of them. Further reads wait, and then share one round.
  static constexpr size_t kRoundsMax = 64;

  explicit ReadRounds(uint64_t first_id) : last_id_(first_id - 1) {}

  // Queues a linearizable read from this member for the next ReadIndex round. `token` is the
  // caller's ID for the read.
  void Add(uint64_t token) { tokens_.push_back(token); }
  // Queues a read that another member has forwarded, for the next ReadIndex round. Returns false,
  // and drops the read, if `count_max` forwarded reads are already pending.
  bool AddRemote(RemoteRead read, size_t count_max);

  bool waiting() const { return !tokens_.empty() || !remotes_.empty(); }
  // Returns the rounds in progress, oldest first.
  const std::deque<ReadRound>& rounds() const { return rounds_; }
  // Returns the number of local and forwarded reads that are queued or in a round.
  size_t pending() const;
  // Returns the newest ID, and the number of ticks since it was issued. A follower repeats its
  // request when that age shows that the request or its response may be lost.
  uint64_t last_id() const { return last_id_; }
  int64_t age_ticks() const { return age_ticks_; }
  void Tick() { ++age_ticks_; }

  // Lets the next round start before the rounds in progress have ended. By default it waits, so
  // that more reads share one round of heartbeats. The driver calls this when a round is slow,
  // because a waiting read would otherwise take up to two round trips.
  void AllowOverlap() { may_overlap_ = true; }
  // Returns true if reads are queued, and wait for AllowOverlap() or for the end of all rounds.
  bool held() const { return waiting() && !rounds_.empty() && !may_overlap_; }
  // Returns true if reads are queued and their round may start.
  bool ready() const { return waiting() && !held() && rounds_.size() < kRoundsMax; }
  // Starts a round with a new ID for all queued reads. On a leader, `index` is the current commit
  // index. REQUIRES: ready().
  void Start(Index index);
  // Issues a new ID without a new round, for a follower that repeats its request. Before version
  // 3.7, an etcd leader would take late responses to a repeated ID as a confirmation of the new
  // request. Earlier IDs stay valid, so that a late answer still counts.
  void NextId();
  // Returns for how many of the oldest rounds a response with `context` counts.
  size_t CoveredBy(const Buffer& context) const;
  // Counts a heartbeat response from member `from` toward the quorums of the rounds that `context`
  // covers. Returns false if there are none.
  bool Ack(MemberId from, const Buffer& context);
  // Ends the oldest round and returns it. REQUIRES: a round is in progress.
  ReadRound Finish();
  // Cancels all queued and running reads. Returns the IDs (tokens) of this member's own reads, so
  // that the caller can fail them. Reads from other members are dropped, and their senders retry.
  std::vector<uint64_t> Abandon();

  // Encodes the ID of a ReadIndex round, for use in heartbeats and kReadIndex messages.
  static Buffer ContextOf(uint64_t id);

 private:
  uint64_t last_id_;
  int64_t age_ticks_ = 0;
  bool may_overlap_ = false;
  std::vector<uint64_t> tokens_;
  std::vector<RemoteRead> remotes_;
  size_t remote_count_ = 0;  // The forwarded reads in `remotes_` and in `rounds_`.
  std::deque<ReadRound> rounds_;
};

}  // namespace mainstay::raft
