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
  // Returns true if a read that missed the cache should add its key-values to the cache. The choice
  // is random, with a chance of 1 in 8. Frequently read values are still cached soon, while values
  // that are read only once rarely take up cache space.
  bool Admits() const {
    return SeededRandom(misses.fetch_add(1, std::memory_order_relaxed)).Below(8) == 0;
  }

  backend::Backend& backend;
  mutable RecordCache cache;
  mutable std::atomic<uint64_t> misses = 0;
  const size_t sort_bytes_max;
  mutable std::atomic<size_t> sort_bytes = 0;
  // Used only for its reference count. A long-running job, such as a hash, holds a copy instead of
  // a ReadView. Store::open_views() counts the copies, so that the store is not destroyed under the
  // job.
  const std::shared_ptr<const void> workers = std::make_shared<char>();
  // Used only for its reference count. While a copy from ReadView::DelayRemoval() exists, no
  // compaction starts to delete entries.
  const std::shared_ptr<const void> removal_delays = std::make_shared<char>();
  mutable HeldViews held_views;
  // Total size of the old index nodes that writes have replaced but that readers still keep alive.
  // It is the sum of PublishedState::replaced over all existing states.
  mutable std::atomic<size_t> replaced_bytes = 0;
  // How much the store's logical size has grown since a compaction began to wait for readers, or 0
  // if none is waiting.
  mutable std::atomic<int64_t> compaction_wait_bytes = 0;

  const IndexFile index_file;
  mutable Mutex saving_index;
  // The value of IndexTotals::changes when the index checkpoint was written.
  mutable std::atomic<int64_t> saved_changes = 0;
  // Sequence number of the oldest removal entry that startup would replay on top of the index
  // checkpoint. Compaction may delete the removal entries before it.
  mutable std::atomic<uint64_t> removals_needed_from = UINT64_MAX;
};

// Running totals that are updated with every change to the index.
struct IndexTotals {
  int64_t logical_bytes = 0;
  int64_t size = 0;  // The size of the index, as the sum of IndexWeight() over all versions.
  // How much the index has changed since the checkpoint that was loaded at startup. Each added
  // version and each compacted key adds its IndexWeight().
  int64_t changes = 0;
  uint64_t next_address = 0;  // Value log address of the next key-value.
  // Sequence number of the next removal entry, in which a compaction step lists the versions that
  // it deleted.
  uint64_t next_removal = 0;
};

struct PublishedState {
  std::shared_ptr<const Shared> shared;
  const Node* root = nullptr;
  int64_t revision = 1;
  int64_t compact_revision = -1;
  bool compacting = false;
  IndexTotals totals;
  // The last sub-revision of `revision` that this state shows. It is set only for a range inside a
  // write transaction, which must not see the transaction's later changes.
  int64_t last_sub = INT64_MAX;
  // The hold of the suspended reader for which HeldViews::Resume() created this state, or null in
  // any other state. A resumed state has no index of its own: `root` is the root of the state
  // `next`.
  std::shared_ptr<ViewHold> hold;
  // True if the index at `root` also contains changes that are newer than `revision`. The key
  // counts in the tree's nodes then describe that newer revision, and must not be used for this
  // state.
  bool index_is_newer = false;

  // Returns the main revision and sub-revision of the last change that is visible to a read at
  // revision `requested`. If `requested` is 0 or less, the read is at this state's revision.
  Revision ReadPoint(int64_t requested) const {
    return requested > 0 && requested < revision ? Revision{requested, INT64_MAX}
                                                 : Revision{revision, last_sub};
  }
  // Returns true if a read at revision `requested` can count keys with the counters in the tree's
  // inner nodes. Those counters are correct only for the newest revision in the tree.
  bool CountsApply(int64_t requested) const {
    return !index_is_newer && (requested <= 0 || requested >= revision);
  }

  // The state that was published after this one, or null if this is the newest. The apply thread
  // sets it once, when it publishes that state.
  std::shared_ptr<PublishedState> next;
  // The index nodes that the next batch replaced. They are freed when this state is destroyed,
  // because no later state refers to them.
  Garbage replaced;

  // Destroying a state can destroy its successor `next`, and so on along a long chain. Doing that
  // recursively could overflow the stack. So only the outermost destructor call releases
  // successors, in a loop. A nested call just passes its `next` to that loop through `following`.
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

// Returns the encoded key-value of `version`, from the cache or the backend. Returns NotFound if
// garbage collection has removed it from the value log.
StatusOr<Buffer> FetchRecord(const Shared& shared, const VersionInfo& version);

}  // namespace mainstay::mvcc
