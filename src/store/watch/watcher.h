// Watcher holds the state of one watch. CatchUpQueue decides which unsynced watcher is served next.
// An unsynced watcher is in the queue unless flow control blocks its stream.
//
// Invariants  I1 A watcher's cursor does not change while the watcher is in the queue.
// Threads     Only the thread of the owning shard uses these types.
// Ownership   A stream owns its watchers. A watcher must be removed from the queue before it is
//             destroyed.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"

#include "base/common/check.h"
#include "store/watch/key_index.h"
#include "store/watch/response.h"

namespace mainstay::watch {

struct Stream;

struct Watcher {
  enum class State : uint8_t {
    kSynced,  // Receives new events as they are published, skipping revisions below `cursor`.
    kUnsynced,  // Is behind its shard, and must catch up starting at revision `cursor`.
    kCompacted,  // Was canceled because of a compaction. Its watch ID remains in use.
  };
  Stream* stream = nullptr;
  int64_t id = 0;
  KeyRange range;
  size_t index_slot = 0;  // Position in the shard's KeyIndex, which keeps it up to date.
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  bool fragment = false;
  State state = State::kSynced;
  bool sent_since_tick = false;  // True if events were sent since the last periodic progress check.
  int64_t start_revision = 0;  // The start revision from the request. 0 means the next revision.
  // True if start_revision was the compacted revision when the watcher was created. As in etcd, the
  // events of that revision are sent without prev_kv, even if the previous values are still in
  // memory.
  bool starts_at_compaction = false;
  int64_t cursor = 0;  // The watcher needs no events before this revision.
  uint64_t turn = 0;  // Sequence number that orders the CatchUpQueue, or 0 if none is assigned.
  bool queued = false;  // True while the watcher is in the CatchUpQueue.
  bool in_future_starts = false;
  // The next five fields are temporary state for delivering events. They are reset before
  // Shard::RunOnce() returns.
  std::vector<EventRef> pending;  // Events that matched and have not been sent yet.
  size_t pending_bytes = 0;
  bool touched = false;  // True while the watcher is in Shard::touched_.
  bool lacks_prev = false;  // True if `resume_at` was set because an event lacked its prev_kv.
  int64_t resume_at = 0;  // The first revision that could not be sent, or 0 if all were sent.
  // A revision that must be read from history because the event log has it without prev_kv, or 0.
  int64_t log_lacks_prev_at = 0;
};

class CatchUpQueue {
 public:
  // Adds the watcher to the queue or removes it. Does nothing if the watcher is already in that
  // state. The watcher keeps its `turn` while it is out of the queue, so the watchers of a stream
  // that blocks after every chunk are still served in rotation.
  void SetQueued(Watcher& watcher, bool queued) {
    if (std::exchange(watcher.queued, queued) == queued) {
      return;
    }
    if (queued) {
      watcher.turn = watcher.turn != 0 ? watcher.turn : ++last_turn_;
      by_cursor_.emplace(std::pair(watcher.cursor, watcher.turn), &watcher);
      by_turn_.emplace(watcher.turn, &watcher);
    } else {
      MS_CHECK(by_cursor_.erase({watcher.cursor, watcher.turn}) == 1);  // Invariant I1.
      by_turn_.erase(watcher.turn);
    }
  }
  // Removes the watcher and resets its `turn`. If it is queued again, it goes to the back.
  void Remove(Watcher& watcher) {
    SetQueued(watcher, false);
    watcher.turn = 0;
  }
  bool contains(const Watcher& watcher) const {
    return by_cursor_.contains(std::pair(watcher.cursor, watcher.turn));
  }
  size_t size() const { return by_turn_.size(); }
  bool empty() const { return by_turn_.empty(); }
  // Returns the watcher with the lowest cursor. REQUIRES: !empty().
  Watcher& furthest_behind() const { return *by_cursor_.begin()->second; }
  // Returns the watcher whose cursor determines the next chunk to read. Calls alternate between two
  // choices. Choosing the watcher that has waited longest keeps nearly synced watchers from
  // starving. Choosing the watcher that is furthest behind lets it reach the others and share their
  // chunks. REQUIRES: !empty().
  Watcher& TakeTurn() {
    furthest_behind_is_next_ = !furthest_behind_is_next_;
    return furthest_behind_is_next_ ? *by_turn_.begin()->second : furthest_behind();
  }

  // Calls `visit` for each watcher whose cursor is in [from, to], lowest cursor first. Stops when
  // `visit` returns false.
  template <class Visit>
  void ForEachIn(int64_t from, int64_t to, Visit visit) const {
    auto at = by_cursor_.lower_bound({from, 0});
    while (at != by_cursor_.end() && at->first.first <= to && visit(*at->second)) {
      ++at;
    }
  }

 private:
  absl::btree_map<std::pair<int64_t, uint64_t>, Watcher*> by_cursor_;
  absl::btree_map<uint64_t, Watcher*> by_turn_;
  uint64_t last_turn_ = 0;
  bool furthest_behind_is_next_ = false;
};

}  // namespace mainstay::watch
