// Tracks the readers that are waiting, for example for a slow client (see HeldView in store.h), and
// limits their cost.
//
// The key index is copy-on-write, so a ReadView keeps alive every index node that later writes
// replace, about 2.7 KB per put. A waiting reader does not need those nodes. The index is
// multi-version, so the newest index can also serve the reader's revision until that revision is
// compacted. A waiting reader therefore registers a "hold" instead. Holds have two costs, and each
// has a limit:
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

// Tracks all suspended readers (HeldViews) of one store, such as range reads that wait for a slow
// client. Each reader is registered with one ViewHold object, called a "hold".
class HeldViews {
 public:
  // Registers a reader of `state` that has to wait, and returns its registration (a "hold"). While
  // the hold exists, compaction does not delete revision `oldest_needed` or later revisions. If
  // `keep_state` is true, the hold also keeps `state` alive until ReleaseStates(), because counting
  // keys is faster in the reader's own state than in a newer one.
  std::shared_ptr<ViewHold> Add(const std::shared_ptr<const PublishedState>& state,
                                int64_t oldest_needed,
                                bool keep_state);
  // Lets the suspended reader with the registration `hold` continue. Returns a store state with the
  // same content that the reader saw before it was suspended. Returns Aborted if RevokeBelow() has
  // canceled the reader. The reader's revision stays safe from compaction while the returned state
  // exists.
  StatusOr<std::shared_ptr<const PublishedState>> Resume(const std::shared_ptr<ViewHold>& hold);
  // Implements HeldView::Extend(). Returns null instead of nullopt.
  std::shared_ptr<const PublishedState> Extend(const ViewHold& hold,
                                               const std::shared_ptr<const PublishedState>& later);
  // Returns the number of suspended readers that currently protect their revisions against
  // compaction.
  size_t size() const;

  // Records `newest` as the store's newest state. A suspended reader uses this state's key index if
  // ReleaseStates() has dropped the reader's own state. Call this before any reader can see
  // `newest`.
  void SetNewest(const std::shared_ptr<PublishedState>& newest);
  // Frees memory by dropping the old store states that suspended readers passed to Add(). Those
  // states keep old index nodes alive. The readers can still continue, on the newest index.
  void ReleaseStates();
  // Returns true if any suspended reader still needs to read a revision below `revision`.
  bool AnyBelow(int64_t revision) const;
  // Cancels the suspended readers that need a revision below `revision`, so that a compaction to
  // `revision` can proceed. Their next Resume() fails. Returns how many readers were newly
  // canceled.
  //
  // A reader that is in the middle of a read may finish that read. So AnyBelow() keeps reporting
  // the reader until RevokeBelow() is called again after the read.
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
