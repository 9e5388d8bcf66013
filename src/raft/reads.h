// ReadRounds batches linearizable reads into ReadIndex rounds, and tracks the round in progress.
//
// A leader runs one round at a time. It notes its commit index and sends heartbeats with a new
// round ID, which a quorum must echo. Reads that arrive during a round wait for the next one,
// because the current round's index may be too old for them. Likewise, a follower has at most one
// request to its leader outstanding.
//
// Invariants  Round IDs are never reused. They start at a random number, so that a response from
//             before a restart is not mistaken for a new one. Each token gets exactly one result.
// Threads     ReadRounds is not thread-safe. Only the Core that owns it uses it.
// Sources     Raft paper 8. Raft thesis 6.4.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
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
  Index index;  // On a leader, the commit index when the round started.
  // The tokens that identify this member's own reads (see Core::ReadIndex()).
  std::vector<uint64_t> tokens;
  std::vector<RemoteRead> remotes;
  // The members whose heartbeat responses have echoed this round's ID.
  std::map<MemberId, bool> acks;
  int age_ticks = 0;
};

class ReadRounds {
 public:
  explicit ReadRounds(uint64_t first_id) : next_id_(first_id) {}

  // Queues a read of this member for the next round.
  void Add(uint64_t token) { tokens_.push_back(token); }
  // Queues another member's read for the next round. Returns false, and drops the read, if
  // `count_max` such reads are already queued.
  bool AddRemote(RemoteRead read, size_t count_max);

  bool waiting() const { return !tokens_.empty() || !remotes_.empty(); }
  const std::optional<ReadRound>& round() const { return round_; }
  size_t pending() const {
    return tokens_.size() + remotes_.size() +
           (round_ ? round_->tokens.size() + round_->remotes.size() : 0);
  }

  // Starts a round with all queued reads, and returns it. REQUIRES: no round is in progress.
  const ReadRound& Start(Index index);
  // Gives the round in progress a new ID, and adds the queued reads to the round. A follower calls
  // this before it repeats a kReadIndex request that got no response. REQUIRES: a round is in
  // progress.
  const ReadRound& Restart();
  void Tick() {
    if (round_) {
      ++round_->age_ticks;
    }
  }
  // Records a heartbeat response from `from`. Returns false, and ignores the response, if `context`
  // does not belong to the round in progress.
  bool Ack(MemberId from, const Buffer& context);
  // Returns true if `context` is the ID of the round in progress.
  bool IsOpen(const Buffer& context) const;
  // Ends the round in progress and returns it. REQUIRES: a round is in progress.
  ReadRound Finish();
  // Cancels all reads, whether queued or in progress, and returns the tokens of this member's own
  // reads. Other members' reads are dropped, and their senders retry.
  std::vector<uint64_t> Abandon();

  // Encodes a round ID for use in heartbeats and kReadIndex messages.
  static Buffer ContextOf(uint64_t id);

 private:
  uint64_t next_id_;
  std::vector<uint64_t> tokens_;
  std::vector<RemoteRead> remotes_;
  std::optional<ReadRound> round_;
};

}  // namespace mainstay::raft
