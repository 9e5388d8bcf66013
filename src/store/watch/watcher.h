// Watcher, and the CatchUpQueue in which unsynced watchers wait for history while their stream has
// credit.
//
// Invariants  I1 a watcher's cursor does not change while it is in the queue.
// Threads     The shard's.
// Ownership   A watcher belongs to its stream, and must leave the queue before it is destroyed.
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
    kSynced,     // fed live; its next revision is max(cursor, seen + 1)
    kUnsynced,   // its next revision is `cursor`, below seen + 1
    kCompacted,  // cancelled as compacted; only the id is still taken
  };
  Stream* stream = nullptr;
  int64_t id = 0;
  KeyRange range;
  size_t index_slot = 0;
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  bool fragment = false;
  State state = State::kSynced;
  bool sent_since_tick = false;
  int64_t start_revision = 0;  // as asked; 0 = from now
  // The store was compacted at start_revision when the watcher was created. That revision's events
  // go out without prev_kv, as from etcd, even if the old values are still in memory.
  bool starts_at_compaction = false;
  int64_t cursor = 0;
  uint64_t turn = 0;  // its ticket in the CatchUpQueue; 0 if it has none
  bool queued = false;
  bool in_future_starts = false;
  // While events are offered and flushed, never kept over a RunOnce():
  std::vector<EventRef> pending;  // matched and not yet sent
  size_t pending_bytes = 0;
  bool touched = false;
  bool lacks_prev = false;  // `held` because a predecessor is not at hand
  int64_t resume_at = 0;         // 0, or the first revision that could not be sent
  // The log's copy of this revision has no predecessor: read it from history.
  int64_t log_lacks_prev_at = 0;
};

class CatchUpQueue {
 public:
  // Adds the watcher or takes it out, unless that is so already. It keeps its ticket meanwhile, so
  // the watchers of a stream that blocks after each chunk still take turns.
  void SetQueued(Watcher& watcher, bool queued) {
    if (std::exchange(watcher.queued, queued) == queued) {
      return;
    }
    if (queued) {
      watcher.turn = watcher.turn != 0 ? watcher.turn : ++last_turn_;
      by_cursor_.emplace(std::pair(watcher.cursor, watcher.turn), &watcher);
      by_turn_.emplace(watcher.turn, &watcher);
    } else {
      MS_CHECK(by_cursor_.erase({watcher.cursor, watcher.turn}) == 1);  // I1
      by_turn_.erase(watcher.turn);
    }
  }
  // The watcher has had its turn: it leaves, and comes back behind all others.
  void Remove(Watcher& watcher) {
    SetQueued(watcher, false);
    watcher.turn = 0;
  }
  bool contains(const Watcher& watcher) const {
    return by_cursor_.contains(std::pair(watcher.cursor, watcher.turn));
  }
  size_t size() const { return by_turn_.size(); }
  bool empty() const { return by_turn_.empty(); }
  // REQUIRES of both: !empty().
  Watcher& furthest_behind() const { return *by_cursor_.begin()->second; }
  // Who picks the next chunk. Every other time it is the one that has waited longest, so a watcher
  // far behind cannot hold up those that are nearly synced. In between it is the one furthest
  // behind, which so runs into the others and shares their chunks from then on.
  Watcher& TakeTurn() {
    furthest_behind_is_next_ = !furthest_behind_is_next_;
    return furthest_behind_is_next_ ? *by_turn_.begin()->second : furthest_behind();
  }

  // Visits the watchers with a cursor in [from, to], lowest first, while `visit` returns true.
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
