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
// Threads     All methods are thread-safe, but only the apply thread calls the last four.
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

// The set of holds on one store.
class HeldViews {
 public:
  // Registers a hold that protects the revisions from `oldest_needed` on against compaction. The
  // hold keeps `state` itself alive only if `keep_state` is true. The hold ends when the last
  // reference to it is dropped.
  std::shared_ptr<ViewHold> Add(const std::shared_ptr<const PublishedState>& state,
                                int64_t oldest_needed,
                                bool keep_state);
  // Returns a state in which reads give the same results as in the original state. The hold delays
  // compactions for as long as the returned state exists. Returns Aborted if the hold was revoked.
  StatusOr<std::shared_ptr<const PublishedState>> Resume(const std::shared_ptr<ViewHold>& hold);
  // Returns the number of holds that currently protect revisions against compaction.
  size_t size() const;

  // Sets the state that readers continue on once their own state has been released. It must be
  // called before any reader can see `newest`.
  void SetNewest(const std::shared_ptr<PublishedState>& newest);
  // Makes all holds release their original states, which frees the replaced index nodes.
  void ReleaseStates();
  // Returns true if any hold needs a revision below `revision`.
  bool AnyBelow(int64_t revision) const;
  // Revokes the holds that need a revision below `revision`, and returns how many were newly
  // revoked. If a hold's reader is in the middle of a read, that read may finish. Such a hold still
  // counts for AnyBelow() until a later call finds it idle.
  size_t RevokeBelow(int64_t revision);

 private:
  friend struct ViewHold;
  using ByRevision = std::multimap<int64_t, ViewHold*>;
  void Remove(ViewHold& hold);

  mutable Mutex mu_;
  std::weak_ptr<PublishedState> newest_ ABSL_GUARDED_BY(mu_);  // The Store keeps this state alive.
  ByRevision by_oldest_needed_ ABSL_GUARDED_BY(mu_);
  std::list<ViewHold*> with_state_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::mvcc
