// Watcher holds the state of one watch. CatchUpQueue decides which unsynced watcher is served next.
// An unsynced watcher is in the queue unless flow control blocks its stream.
//
// Invariants  I1 Watcher::cursor, the next revision that a watcher needs, does not change while the
//                watcher is in the queue.
// Threads     These types are not thread-safe. Only the thread that serves the stream uses them.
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
    // The watcher receives new events as they are published. It skips revisions below `cursor`.
    kSynced,
    kUnsynced,   // The watcher has fallen behind, and must catch up starting at revision `cursor`.
    kCompacted,  // The watcher was canceled because of a compaction. Its watch ID remains in use.
  };
  Stream* stream = nullptr;
  int64_t id = 0;
  KeyRange range;
  // The watcher's position in the KeyIndex that maps keys to watchers. The KeyIndex keeps this
  // field up to date.
  size_t index_slot = 0;
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  bool fragment = false;
  State state = State::kSynced;
  // True if events were sent since the progress notification timer last fired. If so, the next
  // periodic notification is skipped, because only idle watchers receive one.
  bool sent_since_tick = false;
  int64_t last_event_revision = 0;  // The revision of the last event that was sent, or 0.
  int64_t start_revision = 0;  // The start revision from the request. 0 means the next revision.
  // True if the watcher starts exactly at the revision of the last compaction. The events of that
  // revision are sent without prev_kv, because compaction discards their previous values. To match
  // etcd, this holds even if the values are still in memory.
  bool starts_at_compaction = false;
  // The next revision that the watcher needs. Events of earlier revisions are not sent.
  int64_t cursor = 0;
  // The watcher's place in line in the CatchUpQueue. The watcher with the lowest number has waited
  // longest. 0 means that no number is assigned.
  uint64_t turn = 0;
  bool queued = false;  // True while the watcher is in the CatchUpQueue.
  bool in_future_starts = false;
  // The next five fields are temporary state for delivering events. They are reset before
  // Shard::RunOnce() returns.
  std::vector<EventRef> pending;  // Events that matched and have not been sent yet.
  size_t pending_bytes = 0;
  // True while the watcher is in Shard::touched_, the list of watchers that have just matched an
  // event.
  bool touched = false;
  // True if sending stopped at an event that has no prev_kv, although the watcher asked for
  // prev_kv. `resume_at` is then the revision of that event.
  bool lacks_prev = false;
  // If some events could not be sent, this is the revision from which the watcher must catch up.
  // Otherwise it is 0.
  int64_t resume_at = 0;
  // A revision that this watcher must read from the MVCC store instead of the in-memory EventLog,
  // or 0 if there is none. The EventLog's copy of that revision lacks a prev_kv, which the watcher
  // asked for.
  int64_t log_lacks_prev_at = 0;

  // True if the revision `cursor` is so large that the watcher receives it in parts.
  bool in_parts = false;
  // The sub-revision at which the next part begins. If it is not 0, the watcher has reserved its
  // stream.
  int64_t next_sub = 0;
  uint64_t unsent_bytes = 0;  // The encoded size of the events from `next_sub` on.
};

class CatchUpQueue {
 public:
  // Adds the watcher to the queue if `queued` is true, and removes it otherwise. Does nothing if
  // the watcher is already in that state.
  //
  // A removed watcher gets its old place in line (`turn`) back when it is added again. A slow
  // client's watchers are removed each time its send buffer fills up. If they always went to the
  // back, they might never catch up.
  void SetQueued(Watcher& watcher, bool queued) {
    if (std::exchange(watcher.queued, queued) == queued) {
      return;
    }
    if (queued) {
      watcher.turn = watcher.turn != 0 ? watcher.turn : ++last_turn_;
      by_cursor_.emplace(std::pair(watcher.cursor, watcher.turn), &watcher);
      by_turn_.emplace(watcher.turn, &watcher);
    } else {
      // The erase must find the watcher, because `cursor`, which is part of the map key, does not
      // change while the watcher is queued (invariant I1).
      MS_CHECK(by_cursor_.erase({watcher.cursor, watcher.turn}) == 1);
      by_turn_.erase(watcher.turn);
    }
  }
  // Removes the watcher from the queue, and gives up its place in line (`turn`). If the watcher is
  // queued again, it goes to the back.
  void Remove(Watcher& watcher) {
    SetQueued(watcher, false);
    watcher.turn = 0;
  }
  bool contains(const Watcher& watcher) const {
    return by_cursor_.contains(std::pair(watcher.cursor, watcher.turn));
  }
  size_t size() const { return by_turn_.size(); }
  bool empty() const { return by_turn_.empty(); }
  // Returns the queued watcher that needs the oldest revision. REQUIRES: !empty().
  Watcher& furthest_behind() const { return *by_cursor_.begin()->second; }
  // Picks the unsynced watcher for which past events are read next. Successive calls alternate:
  // - The watcher that has waited longest, so that no watcher starves.
  // - The watcher that needs the oldest revision. Once it has caught up with other watchers, one
  //   read serves them all.
  // REQUIRES: !empty().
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
