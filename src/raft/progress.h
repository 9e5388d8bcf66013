// Progress is what a leader knows about one follower's log. It also controls how the leader sends
// entries to that follower, which is in one of three states:
//
// - Probe: the leader does not know where the two logs match. It sends one append message, and then
//   waits for a response to that message or to a heartbeat. After a heartbeat, it only asks
//   whether the entries have arrived. It sends them again if the follower says no. Repeating them
//   after every heartbeat would fill a slow link with copies.
// - Replicate: the logs are known to match. Appends are pipelined, up to the in-flight window.
// - Snapshot: a snapshot is being sent, and appends are paused.
//
// Invariants  match < next. The window is empty except in the replicate state. Its indexes ascend
//             and lie strictly between match and next.
// Threads     Progress is not thread-safe. Only the Core that owns it uses it.
// Sources     etcd's raft/tracker. Raft paper 5.3 (nextIndex and matchIndex). Raft thesis 10.2.2.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>

#include "raft/types.h"

namespace mainstay::raft {

// The unacknowledged append messages to one follower, limited by count and by bytes.
class InflightWindow {
 public:
  // A `bytes_max` of 0 means that only the count is limited.
  InflightWindow(size_t count_max, size_t bytes_max)
      : count_max_(count_max), bytes_max_(bytes_max) {}
  // Records a sent append message. `last` is the index of the message's last entry, and `bytes` is
  // its payload size. One message may take the window over its byte limit.
  // REQUIRES: !full(), and `last` is greater than in the previous call.
  void Add(Index last, size_t bytes);
  // Removes the messages whose entries the follower has acknowledged, up to index `last`.
  void FreeUpTo(Index last);
  void Clear();
  void set_bytes_max(size_t bytes) { bytes_max_ = bytes; }
  bool full() const {
    return items_.size() >= count_max_ || (bytes_max_ != 0 && bytes_ >= bytes_max_);
  }
  size_t count() const { return items_.size(); }
  size_t bytes() const { return bytes_; }
  bool empty() const { return items_.empty(); }
  Index first() const { return items_.front().last; }
  Index last() const { return items_.back().last; }
  // Returns the number of bytes that can be added until the window is full, or 0 if it is full.
  size_t bytes_free() const;

 private:
  struct Item {
    Index last;
    size_t bytes;
  };
  size_t count_max_;
  size_t bytes_max_;
  std::deque<Item> items_;
  size_t bytes_ = 0;
};

enum class ProgressState : uint8_t { kProbe, kReplicate, kSnapshot };
const char* ProgressStateName(ProgressState state);

// Whether the next TakeOutput() sends an append message to a follower. kIfNews sends one if there
// are new entries or a new commit index. kAlways sends one even if it is empty.
enum class PendingSend : uint8_t { kNone, kIfNews, kAlways };

class Progress {
 public:
  Progress(Index next, size_t inflight_count_max, size_t inflight_bytes_max)
      : next_(next), window_(inflight_count_max, inflight_bytes_max) {}

  ProgressState state() const { return state_; }
  // Returns the follower's match index: the highest log index that the follower has acknowledged.
  Index match() const { return match_; }
  // Returns the index of the next entry to send.
  Index next() const { return next_; }
  // Returns the commit index that the follower will have once all messages sent so far arrive.
  Index commit_sent() const { return commit_sent_; }
  // Returns true if a probe with entries is unanswered.
  bool probe_in_flight() const { return probe_last_ >= next_; }
  // Returns the index of the entry that the next append message follows. While a probe is
  // unanswered, that is the end of the probe. The empty message is then the question whether the
  // probe has arrived, which the follower accepts only if it has those entries.
  Index previous() const { return probe_in_flight() ? probe_last_ : next_.Prev(); }
  const InflightWindow& window() const { return window_; }
  bool paused() const { return state_ == ProgressState::kSnapshot || paused_; }

  // Enters the probe state, in which the leader sends one append message at a time to find out how
  // much of the log the follower has. Probing starts after match(), or after the snapshot's index
  // if a snapshot was just sent.
  void BecomeProbe();
  // Enters the replicate state, in which the leader pipelines the entries after match().
  void BecomeReplicate();
  // Enters the snapshot state, which pauses appends while the snapshot at `snapshot_index` is sent.
  void BecomeSnapshot(Index snapshot_index);
  // Handles the follower's acknowledgment of all entries up to `index`. Advances match(), removes
  // the acknowledged messages from the in-flight window, and resumes sending. Returns false, and
  // does nothing, if `index` is not above match().
  bool MaybeUpdate(Index index);
  // Lowers next() after the follower has rejected an append message. `rejected` is the message's
  // previous log index (prevLogIndex in the Raft paper). `hint` is the last index at which the logs
  // may match. Returns false, and does nothing, if the rejection is outdated.
  bool MaybeDecrease(Index rejected, Index hint);
  // Records a sent append message with `count` entries, `bytes` of payload and the commit index
  // `commit`. REQUIRES: !paused(), and `count` is 0 if the window is full.
  void Sent(size_t count, size_t bytes, Index commit);
  void LimitWindow(size_t bytes) { window_.set_bytes_max(bytes); }
  void Pause() { paused_ = true; }
  void Resume() { paused_ = false; }
  // Switches back to the probe state after a snapshot could not be delivered.
  void SnapshotFailed();

  void CheckInvariants() const;

  // Fields that Core reads and writes directly.
  Directory directory;  // The directory that this Progress describes, as of its last response.
  // The commit index at the directory's first response, or nullopt if there has been none. A new
  // directory must acknowledge this index before the leader reserves the place for it (places.cc).
  // Its log then has the earlier changes of places, without which a term could have two leaders.
  std::optional<Index> catch_up_to;
  bool recent_active = false;  // The follower has responded since the last quorum check.
  // The value of `recent_active` at the last quorum check, which resets that flag. Without this
  // copy, a healthy follower would look inactive from each check until its next response. It is
  // false for a successor that has failed to take over, so that it is not chosen again.
  bool was_active = false;
  // A heartbeat response has triggered an append message in the current heartbeat interval. Each
  // linearizable read can cause such a response, and one retry per interval is enough.
  bool retried = false;
  bool log_requested = false;  // True while entries for this follower are being read from the WAL.
  // True while a snapshot for this follower has been requested but not yet passed to
  // Core::SendSnapshot().
  bool snapshot_requested = false;
  PendingSend pending_send = PendingSend::kNone;

 private:
  void Enter(ProgressState state);

  ProgressState state_ = ProgressState::kProbe;
  Index match_;
  Index next_;
  Index commit_sent_;
  Index pending_snapshot_;
  Index probe_last_;  // The last entry of the unanswered probe, or 0.
  bool paused_ = false;
  InflightWindow window_;
};

}  // namespace mainstay::raft
