// Tracks the HeldViews (store.h) of a store, and limits what waiting readers can keep alive.
//
// A ReadView keeps alive every index node that later writes replace, about 2.7 KB per put. A
// waiting reader does not need those nodes. The index is multi-version, so the newest index can
// also serve the reader's revision until that revision is compacted. A waiting reader therefore
// registers a "hold" instead. Holds have two costs, and each has a limit:
//
// - Replaced index nodes. A hold keeps its original PublishedState at first, because counting keys
//   is faster there. Each time writes have replaced Options::held_view_bytes_max of index memory,
//   all holds release their states. Their readers continue on the newest index.
// - Delayed compaction. A compaction waits for the holds that need an earlier revision. If the
//   store grows by Options::reader_growth_bytes_max during that wait, those holds are revoked and
//   their reads fail.
//
// Threads     All methods are thread-safe. Only the apply thread calls SetNewest(),
//             ReleaseStates(), AnyBelow() and RevokeBelow().
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>

#include "base/common/mutex.h"
#include "base/common/status.h"

namespace mainstay::mvcc {

struct PublishedState;
struct ViewHold;

// The registry of all HeldViews of one store. Each HeldView is represented by a ViewHold, called a
// hold.
class HeldViews {
 public:
  // Registers a hold for a reader of `state`. The hold stops compaction from deleting the versions
  // that reads at revision `oldest_needed` or later need. If `keep_state` is true, the hold also
  // keeps `state` alive until ReleaseStates(). The hold ends when the last reference to it is
  // dropped.
  std::shared_ptr<ViewHold> Add(const std::shared_ptr<const PublishedState>& state,
                                int64_t oldest_needed,
                                bool keep_state);
  // Returns a state in which the reader of `hold` can continue. Reads in it give the same results
  // as in the state that was passed to Add(). While the returned state exists, the hold blocks
  // compaction even if it is revoked. Returns Aborted if the hold was already revoked.
  StatusOr<std::shared_ptr<const PublishedState>> Resume(const std::shared_ptr<ViewHold>& hold);
  // Returns the number of holds (suspended readers) that currently protect their revisions against
  // compaction.
  size_t size() const;

  // Registers the store's newest state. Resume() uses the index of that state for holds that have
  // released their original state. Call this before any reader can see `newest`.
  void SetNewest(const std::shared_ptr<PublishedState>& newest);
  // Makes all holds drop their references to the states that were passed to Add(). This frees the
  // old index nodes that only those states kept alive.
  void ReleaseStates();
  // Returns true if any hold (a suspended reader) still needs to read a revision below `revision`.
  bool AnyBelow(int64_t revision) const;
  // Revokes the holds that need a revision below `revision`, so that their next Resume() fails.
  // Returns how many holds were newly revoked. A read that is in progress may finish. Its hold
  // keeps counting for AnyBelow() until RevokeBelow() is called again after that read.
  size_t RevokeBelow(int64_t revision);

 private:
  friend struct ViewHold;
  using ByRevision = std::multimap<int64_t, ViewHold*>;
  void Remove(ViewHold& hold);

  mutable Mutex mu_;
  // The state from the last SetNewest(). The Store keeps it alive.
  std::weak_ptr<PublishedState> newest_ ABSL_GUARDED_BY(mu_);
  ByRevision by_oldest_needed_ ABSL_GUARDED_BY(mu_);
  std::list<ViewHold*> with_state_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::mvcc
