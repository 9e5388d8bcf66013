// ReadRounds batches linearizable reads into ReadIndex rounds, and tracks the round in progress.
//
// A leader runs one round at a time. It notes its commit index and sends heartbeats with a new
// round ID, which a quorum must echo. Reads that arrive during a round wait for the next one,
// because the current round's index may be too old for them. Likewise, a follower has at most one
// request to its leader outstanding.
//
// Invariants  Round IDs are never reused. They start at a random number, so that a response from
//             before a restart is not mistaken for a new one. Each local read gets exactly one
//             result.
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
  // On a leader, the commit index at the start of the heartbeat round. It becomes the read index.
  Index index;
  // This member's own reads, each identified by the token that was passed to Core::ReadIndex().
  std::vector<uint64_t> tokens;
  std::vector<RemoteRead> remotes;
  // The members whose heartbeat responses have echoed this round's ID.
  std::map<MemberId, bool> acks;
  int age_ticks = 0;
};

class ReadRounds {
 public:
  explicit ReadRounds(uint64_t first_id) : next_id_(first_id) {}

  // Queues a linearizable read from this member for the next ReadIndex round. `token` is the
  // caller's ID for the read.
  void Add(uint64_t token) { tokens_.push_back(token); }
  // Queues a read that another member has forwarded, for the next ReadIndex round. Returns false,
  // and drops the read, if `count_max` forwarded reads are already queued.
  bool AddRemote(RemoteRead read, size_t count_max);

  bool waiting() const { return !tokens_.empty() || !remotes_.empty(); }
  const std::optional<ReadRound>& round() const { return round_; }
  size_t pending() const {
    return tokens_.size() + remotes_.size() +
           (round_ ? round_->tokens.size() + round_->remotes.size() : 0);
  }

  // Starts a ReadIndex round for all queued reads, and returns the round. On a leader, `index` is
  // the current commit index. REQUIRES: no round is in progress.
  const ReadRound& Start(Index index);
  // Prepares a follower to resend a ReadIndex request that got no response. The request gets a new
  // ID, and also covers the reads that were queued in the meantime. REQUIRES: round() is set.
  const ReadRound& Restart();
  void Tick() {
    if (round_) {
      ++round_->age_ticks;
    }
  }
  // Counts a heartbeat response from member `from` toward the quorum of the current ReadIndex
  // round. Returns false, and ignores the response, if `context` is not the current round's ID.
  bool Ack(MemberId from, const Buffer& context);
  // Returns true if `context` is the ID of the ReadIndex round in progress.
  bool IsOpen(const Buffer& context) const;
  // Ends the ReadIndex round in progress and returns it. REQUIRES: a round is in progress.
  ReadRound Finish();
  // Cancels all queued and running reads. Returns the IDs (tokens) of this member's own reads, so
  // that the caller can fail them. Reads from other members are dropped, and their senders retry.
  std::vector<uint64_t> Abandon();

  // Encodes the ID of a ReadIndex round, for use in heartbeats and kReadIndex messages.
  static Buffer ContextOf(uint64_t id);

 private:
  uint64_t next_id_;
  std::vector<uint64_t> tokens_;
  std::vector<RemoteRead> remotes_;
  std::optional<ReadRound> round_;
};

}  // namespace mainstay::raft
