// CompactionHashes stores the hash of the key-value history at each of the most recent compactions.
// As in etcd, a HashKV request for the revision of such a compaction returns the stored hash.
// Members can therefore be compared even if they ran the compaction at different times.
//
// Role        A background job adds a hash after each compaction that the applier starts.
//             StoreJobs::HashKv() reads the hashes.
// Invariants  It holds the kKept hashes with the highest revisions. As in etcd, they are kept only
//             in memory and are lost on restart.
// Threads     All methods are thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "base/common/mutex.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

class CompactionHashes {
 public:
  // The same number as in etcd. A member that is a few compactions behind can still be compared.
  static constexpr size_t kKept = 10;

  // Stores the HashKV result for one compaction. `generation` is the value that generation()
  // returned when the compaction started. If Clear() has been called since, the hash is discarded,
  // because it was computed from a store that has now been replaced.
  void Store(const mvcc::ReadView::KvHash& hash, uint64_t generation) {
    MutexLock lock(mu_);
    if (generation != generation_) {
      return;
    }
    hashes_[hash.hash_revision] = hash;
    if (hashes_.size() > kKept) {
      hashes_.erase(hashes_.begin());
    }
  }
  // Returns the number of calls to Clear() so far. Store() uses this number to recognize and
  // discard a hash that was computed from data before the last Clear().
  uint64_t generation() const {
    MutexLock lock(mu_);
    return generation_;
  }
  // Discards all hashes and increments generation(). Called when a damaged or diverged store has
  // been replaced.
  void Clear() {
    MutexLock lock(mu_);
    ++generation_;
    hashes_.clear();
  }
  // Returns all stored hashes, newest first.
  std::vector<mvcc::ReadView::KvHash> All() const {
    std::vector<mvcc::ReadView::KvHash> out;
    MutexLock lock(mu_);
    for (auto it = hashes_.rbegin(); it != hashes_.rend(); ++it) {
      out.push_back(it->second);
    }
    return out;
  }
  // Returns the HashKV result that was saved for the compaction at `revision`, or nullopt if there
  // is none.
  std::optional<mvcc::ReadView::KvHash> Find(int64_t revision) const {
    MutexLock lock(mu_);
    const auto it = hashes_.find(revision);
    return it == hashes_.end() ? std::nullopt : std::optional(it->second);
  }

 private:
  mutable Mutex mu_;
  std::map<int64_t, mvcc::ReadView::KvHash> hashes_ ABSL_GUARDED_BY(mu_);
  uint64_t generation_ ABSL_GUARDED_BY(mu_) = 0;
};

// A compaction that has just started. Readers already see the new compact revision, but no old
// revisions have been removed from the backend yet.
struct CompactionBegun {
  int64_t revision = 0;
  int64_t previous = -1;  // The compact revision before this compaction.
  mvcc::ReadView after;
};

}  // namespace mainstay::member
