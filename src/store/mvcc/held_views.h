// The bookkeeping behind HeldView (store/mvcc/store.h): what a reader keeps alive while it waits.
//
// A ReadView keeps alive every index node that later writes replace, about 2.7 KB for a single put.
// A waiting reader does not need those nodes. The index is multi-version, so the newest index also
// shows the reader's revision, until a compaction removes that revision. A waiting reader therefore
// costs two things, and each has a limit:
//
//   Replaced index nodes  A hold keeps its original version, because counting keys is faster there.
//                         Each time writes have replaced Options::held_view_bytes_max, all holds
//                         drop their versions. Their readers continue on the newest index.
//   Delayed compaction    A compaction waits for the holds that need a revision below its own. When
//                         the store has grown by Options::reader_growth_bytes_max during that wait,
//                         those holds are revoked, and their readers fail.
//
// Threads  Any, except where a method names the apply thread.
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

// All holds on one store.
class HeldViews {
 public:
  // Registers a hold on the revisions of `version` from `oldest_needed` on. With `keep_state`
  // false, the hold starts without the version. The hold ends when its last reference is dropped.
  std::shared_ptr<ViewHold> Add(const std::shared_ptr<const PublishedState>& state,
                                int64_t oldest_needed,
                                bool keep_state);
  // Returns a state that reads as the held version did. The hold delays compactions for as long as
  // that state lives. Errors: Aborted if the hold was revoked.
  StatusOr<std::shared_ptr<const PublishedState>> Resume(const std::shared_ptr<ViewHold>& hold);
  // The number of holds that are not revoked.
  size_t size() const;

  // ---- the apply thread
  // Must be called before any reader can see `newest`.
  void SetNewest(const std::shared_ptr<PublishedState>& newest);
  // Makes all holds drop their versions.
  void DropVersions();
  // True if a hold needs a revision below `revision`.
  bool AnyBelow(int64_t revision) const;
  // Revokes the holds that need a revision below `revision`. A hold whose reader is in the middle
  // of a read cannot resume again, but it counts for AnyBelow() until a later call finds it idle.
  // Returns how many holds were newly revoked.
  size_t RevokeBelow(int64_t revision);

 private:
  friend struct ViewHold;
  using ByRevision = std::multimap<int64_t, ViewHold*>;
  void Remove(ViewHold& hold);

  mutable Mutex mu_;
  std::weak_ptr<PublishedState> newest_ ABSL_GUARDED_BY(mu_);  // The Store keeps it alive.
  ByRevision by_oldest_needed_ ABSL_GUARDED_BY(mu_);
  std::list<ViewHold*> with_state_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::mvcc
