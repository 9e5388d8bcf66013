// PublishedState is the immutable state of the store after one batch. A ReadView is a reference to
// such a state. This file also defines when replaced index nodes are freed.
//
// Each state keeps its successor alive, so states are destroyed oldest first. Each state owns the
// index nodes that the next batch replaced. Only that state and earlier ones can reach those nodes,
// so it is safe to free them when the state is destroyed.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

#include "base/env/random.h"
#include "store/backend/backend.h"
#include "store/mvcc/held_views.h"
#include "store/mvcc/record_cache.h"
#include "store/mvcc/store.h"
#include "store/mvcc/tree.h"

namespace mainstay::mvcc {

// The data that all published states of one store share.
struct Shared {
  Shared(backend::Backend& b, const Store::Options& options)
      : backend(b),
        cache(options.record_cache_bytes),
        sort_bytes_max(options.sort_bytes_max),
        index_file(options.index_checkpoint) {}
  // Decides at random whether a read adds its key-values to the cache, with a chance of 1 in 8.
  // Frequently read values get cached soon, and values that are read only once rarely evict them.
  bool Admits() const {
    return SeededRandom(misses.fetch_add(1, std::memory_order_relaxed)).Below(8) == 0;
  }

  backend::Backend& backend;
  mutable RecordCache cache;
  mutable std::atomic<uint64_t> misses = 0;
  const size_t sort_bytes_max;
  mutable std::atomic<size_t> sort_bytes = 0;
  // Two reference counts. A long-running job holds a copy of `workers` instead of a view, to keep
  // the store open. A copy of `removal_delays` stops compaction from starting to delete entries.
  const std::shared_ptr<const void> workers = std::make_shared<char>();
  const std::shared_ptr<const void> removal_delays = std::make_shared<char>();
  mutable HeldViews held_views;
  // Total size of PublishedState::replaced over all states that are alive.
  mutable std::atomic<size_t> replaced_bytes = 0;
  mutable std::atomic<int64_t> compaction_wait_bytes = 0;  // See Store::ReaderCosts.

  const IndexFile index_file;
  mutable Mutex saving_index;
  // The value of IndexTotals::changes when the index checkpoint was written.
  mutable std::atomic<int64_t> saved_changes = 0;
  // Sequence number of the oldest removal entry that the index checkpoint needs.
  mutable std::atomic<uint64_t> removals_needed_from = UINT64_MAX;
};

// Running totals that are updated with every change to the index.
struct IndexTotals {
  int64_t logical_bytes = 0;
  int64_t size = 0;  // Sum of IndexWeight() over all versions.
  // Sum of IndexWeight() over the additions and removals since the index was loaded.
  int64_t changes = 0;
  uint64_t next_address = 0;  // Value log address of the next key-value.
  uint64_t next_removal = 0;  // Sequence number of the next removal entry.
};

struct PublishedState {
  std::shared_ptr<const Shared> shared;
  const Node* root = nullptr;
  int64_t revision = 1;
  int64_t compact_revision = -1;
  bool compacting = false;
  IndexTotals totals;
  // A state inside a transaction shows the changes of `revision` only up to this sub-revision.
  int64_t last_sub = INT64_MAX;
  // Set only in a state that HeldViews::Resume() created. Such a state borrows `root` from `next`.
  std::shared_ptr<ViewHold> hold;
  // True if `root` also contains changes after `revision`. The tree's counts of live keys then do
  // not apply to this state.
  bool index_is_newer = false;

  // Returns the last change that a read at revision `requested` sees. A `requested` of 0 or less
  // means this state's revision.
  Revision ReadPoint(int64_t requested) const {
    return requested > 0 && requested < revision ? Revision{requested, INT64_MAX}
                                                 : Revision{revision, last_sub};
  }
  // Returns true if the tree's counts of live keys are correct for a read at revision `requested`.
  bool CountsApply(int64_t requested) const {
    return !index_is_newer && (requested <= 0 || requested >= revision);
  }

  // The successor of this state, and the index memory that the successor replaced. The apply thread
  // sets both once, when it publishes the successor.
  std::shared_ptr<PublishedState> next;
  Garbage replaced;

  // Destroys a long chain of states iteratively, because recursion could overflow the stack. A
  // nested destructor call hands its successor to the loop in the outermost call.
  ~PublishedState() {
    if (replaced.bytes() > 0) {
      shared->replaced_bytes.fetch_sub(replaced.bytes(), std::memory_order_relaxed);
    }
    static thread_local std::shared_ptr<PublishedState>* following = nullptr;
    if (following != nullptr) {
      *following = std::move(next);
      return;
    }
    std::shared_ptr<PublishedState> pending = std::move(next);
    following = &pending;
    while (pending != nullptr) {
      const std::shared_ptr<PublishedState> at = std::move(pending);
    }
    following = nullptr;
  }
};

// Returns the encoded key-value of `version`, from the cache or the backend. Returns NotFound if it
// was garbage collected.
StatusOr<Buffer> FetchRecord(const Shared& shared, const VersionInfo& version);

}  // namespace mainstay::mvcc
