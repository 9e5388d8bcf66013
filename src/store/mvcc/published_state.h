// A published state of the store, and how long what it uses must live.
//
// A version keeps its successor alive. So while a view of version v lives, v and all later versions
// do; what the step from v to v+1 replaced is used by v and earlier ones only and is freed with v,
// after every earlier version has gone.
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

// What every version of one store shares.
struct Shared {
  Shared(backend::Backend& b, const Store::Options& options)
      : backend(b),
        cache(options.record_cache_bytes),
        sort_bytes_max(options.sort_bytes_max),
        index_file(options.index_checkpoint) {}
  // Whether a read puts what it fetched into the cache. What is read often gets there soon, and
  // what is read once seldom pushes it out.
  bool Admits() const {
    return SeededRandom(misses.fetch_add(1, std::memory_order_relaxed)).Below(8) == 0;
  }

  backend::Backend& backend;
  mutable RecordCache cache;
  mutable std::atomic<uint64_t> misses = 0;
  const size_t sort_bytes_max;
  mutable std::atomic<size_t> sort_bytes = 0;
  // Long work holds a copy of one of these instead of a view.
  const std::shared_ptr<const void> workers = std::make_shared<char>();
  const std::shared_ptr<const void> removal_delays = std::make_shared<char>();
  mutable HeldViews held_views;
  mutable std::atomic<size_t> replaced_bytes = 0;  // of PublishedState::replaced, in all versions
  mutable std::atomic<int64_t> compaction_wait_bytes = 0;  // see Store::ReaderCosts

  const IndexFile index_file;
  mutable Mutex saving_index;
  mutable std::atomic<int64_t> saved_changes = 0;  // IndexTotals::changes of the saved index
  mutable std::atomic<uint64_t> removals_needed_from = UINT64_MAX;  // the rows that it needs
};

// Sums that follow each change of the index.
struct IndexTotals {
  int64_t logical_bytes = 0;
  int64_t size = 0;     // IndexWeight() of all versions
  int64_t changes = 0;  // IndexWeight() of each addition and removal since the index was loaded
  uint64_t next_address = 0;
  uint64_t next_removal = 0;  // the number of the next removal row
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
  // Set in a state that HeldViews::Resume() made. `next` then owns `root`.
  std::shared_ptr<ViewHold> hold;
  // True if `root` also has later changes. Its counts of live keys are then not this state's.
  bool index_is_newer = false;

  // The last change that a read at `requested` sees (<= 0: the newest revision).
  Revision ReadPoint(int64_t requested) const {
    return requested > 0 && requested < revision ? Revision{requested, INT64_MAX}
                                                 : Revision{revision, last_sub};
  }
  // True if the counts in the index are right for a read at `requested`.
  bool CountsApply(int64_t requested) const {
    return !index_is_newer && (requested <= 0 || requested >= revision);
  }

  // Written once, by the apply thread, when the next version is published.
  std::shared_ptr<PublishedState> next;
  Garbage replaced;

  // Frees a long chain of versions in a loop instead of recursively. A successor whose count drops
  // to zero passes its own successor to that loop.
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

// The record of a version, from the cache or the backend. NotFound: it was reclaimed.
StatusOr<Buffer> FetchRecord(const Shared& shared, const VersionInfo& version);

}  // namespace mainstay::mvcc
