// PublishedState is the immutable state of the store after one batch of writes. A ReadView is a
// reference to such a state.
//
// The states also decide when old nodes of the copy-on-write index are freed. When a batch replaces
// nodes, the state before that batch takes ownership of the old nodes, and frees them in its
// destructor. Older states may use those nodes too. So each state keeps its successor alive, which
// makes older states get destroyed first.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string_view>

#include "store/backend/backend.h"
#include "store/mvcc/held_views.h"
#include "store/mvcc/leased_keys.h"
#include "store/mvcc/record_cache.h"
#include "store/mvcc/store.h"
#include "store/mvcc/tree.h"

namespace mainstay::mvcc {

// The parts of a store that all its PublishedStates share, such as the backend and the cache.
struct Shared {
  Shared(backend::Backend& b, const Store::Options& options)
      : backend(b),
        cache(options.record_cache_bytes),
        sort_bytes_max(options.sort_bytes_max),
        index_file(options.index_checkpoint) {}

  backend::Backend& backend;
  mutable RecordCache cache;
  const size_t sort_bytes_max;
  mutable std::atomic<size_t> sort_bytes = 0;
  // The reference count of this pointer counts the background jobs, such as hashes, that use the
  // store without a ReadView. Each job holds a copy. Store::open_views() includes this count, so
  // that the store is not destroyed while a job runs.
  const std::shared_ptr<const void> workers = std::make_shared<char>();
  // The token that ReadView::DelayRemoval() hands out. Only its reference count matters: while a
  // copy exists, no compaction starts to delete old versions.
  const std::shared_ptr<const void> removal_delays = std::make_shared<char>();
  mutable HeldViews held_views;
  mutable LeasedKeys leased_keys;
  // Total size of the old index nodes that writes have replaced but that readers still keep alive.
  // It is the sum of PublishedState::replaced over all existing states.
  mutable std::atomic<size_t> replaced_bytes = 0;
  mutable std::atomic<size_t> ever_replaced_bytes =
      0;  // The same, including those that were freed.
  // How many bytes the store has grown while a compaction has been waiting for readers of old
  // revisions to finish. It is 0 if no compaction is waiting.
  mutable std::atomic<int64_t> compaction_wait_bytes = 0;

  const IndexFile index_file;
  mutable Mutex saving_index;
  // The index's change counter (IndexTotals::changes) at the time when the index was last saved to
  // disk. The difference from the current counter tells how stale the saved copy is.
  mutable std::atomic<int64_t> saved_changes = 0;
  // Sequence number of the oldest removal entry (entries.h) that must be kept. Startup needs those
  // that are newer than the index checkpoint, to drop the listed versions from it.
  mutable std::atomic<uint64_t> removals_needed_from = UINT64_MAX;
};

// The totals of a set of tombstones.
struct TombstoneTotals {
  // Adds a tombstone of `key`, or removes it if `sign` is -1.
  void Add(std::string_view key, const KeyVersion& tombstone, int64_t sign = 1) {
    count += sign;
    key_bytes += sign * std::ssize(key);
    logical_bytes += sign * LogicalBytes(tombstone);
  }
  int64_t count = 0, key_bytes = 0, logical_bytes = 0;
};

// Running totals that are updated with every change to the index.
struct IndexTotals {
  int64_t logical_bytes = 0;
  int64_t keys = 0, key_bytes = 0, versions = 0;  // These include deleted keys and tombstones.
  TombstoneTotals leftover{};                     // See ReadView::leftover().
  int64_t history_memory = 0;                     // The sum of KeyRecord::history_memory().
  int64_t structure_bytes = 0;  // The memory of the tree and of LeasedKeys, as of Impl::State().
  // The number of versions in the index. Long keys count extra (see IndexWeight()).
  int64_t size = 0;
  // Counts the changes to the index since startup loaded it from disk, and so tells when the index
  // should be saved again. Each new version and each compacted key counts as one change. Long keys
  // count extra (see IndexWeight()).
  int64_t changes = 0;
  uint64_t next_address = 0;  // Value log address at which the next key-value will be written.
  // Sequence number for the next removal entry.
  uint64_t next_removal = 0;
};

struct PublishedState {
  std::shared_ptr<const Shared> shared;
  const Node* root = nullptr;
  int64_t revision = 1;
  int64_t compact_revision = -1;
  bool compacting = false;
  IndexTotals totals;
  // The last sub-revision of `revision` that readers of this state can see. It is normally
  // INT64_MAX. A range inside a write transaction uses a lower value, to hide the transaction's
  // later changes.
  int64_t last_sub = INT64_MAX;
  // Set only in a temporary state that HeldViews::Resume() created for a reader that continues
  // after a wait. It keeps the reader's revision protected from compaction while this state exists.
  // Such a state has no index of its own: `root` points into the index of `next`.
  std::shared_ptr<ViewHold> hold;
  // True if the index at `root` also contains changes that are newer than `revision`. That happens
  // when a reader continues on the newest index after a wait, and between the steps of a large write.
  // The key counts in the index's inner nodes are then wrong for `revision`, so reads must count by
  // scanning.
  bool index_is_newer = false;
  size_t replaced_before =
      0;  // Shared::ever_replaced_bytes when the index at `root` was published.

  // Returns the main revision and sub-revision of the last change that is visible to a read at
  // revision `requested`. If `requested` is 0 or less, the read is at this state's revision.
  Revision ReadPoint(int64_t requested) const {
    return requested > 0 && requested < revision ? Revision{requested, INT64_MAX}
                                                 : Revision{revision, last_sub};
  }
  // Returns the highest revision to which the store may be compacted during a read at `requested`.
  // A read inside a transaction needs the versions that the rest of that transaction supersedes.
  int64_t OldestNeeded(int64_t requested) const {
    const Revision point = ReadPoint(requested);
    return point.sub == INT64_MAX ? point.main : point.main - 1;
  }
  // Returns true if a read at revision `requested` can use the key counts that the index stores in
  // its inner nodes. Those counts are correct only for the newest revision in the index.
  bool CountsApply(int64_t requested) const {
    return !index_is_newer && (requested <= 0 || requested >= revision);
  }

  // The state that was published after this one, or null if this state is the newest. This state
  // may share index nodes that its successor will free, so it must keep the successor alive. The
  // apply thread sets this field once, in Store::Publish().
  std::shared_ptr<PublishedState> next;
  // The nodes of this state's copy-on-write index that the following batch of writes replaced by
  // modified copies. No later state refers to these nodes, so they are freed together with this
  // state.
  Garbage replaced;

  // Each state keeps its successor `next` alive, so destroying one state can destroy a long chain
  // recursively. To avoid a stack overflow, the outermost destructor call releases the chain in a
  // loop. A nested call only hands its own `next` to that loop, through the variable `following`.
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
// garbage collection has removed the key-value from the value log.
StatusOr<Buffer> FetchRecord(const Shared& shared, const KeyVersion& version);

}  // namespace mainstay::mvcc
