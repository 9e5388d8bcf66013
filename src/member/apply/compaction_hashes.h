// What the store hashed to when each of the newest compactions began: HashKV at such a revision is
// answered from here, as etcd does, so that members which compacted at different moments can still
// be compared.
//
// Role        Filled by a job after each compaction that the applier starts; asked by
//             StoreJobs::HashKv().
// Invariants  Holds the newest kKept compactions by revision. Of one process: gone after a restart,
//             as etcd's.
// Threads     Any.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "base/common/mutex.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

class CompactionHashes {
 public:
  static constexpr size_t kKept = 10;

  // `generation` is that of when the compaction began: what was hashed in a store that has been
  // replaced since is not kept.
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
  uint64_t generation() const {
    MutexLock lock(mu_);
    return generation_;
  }
  // The store was not what it should have been, and has been replaced.
  void Clear() {
    MutexLock lock(mu_);
    ++generation_;
    hashes_.clear();
  }
  // Newest first.
  std::vector<mvcc::ReadView::KvHash> All() const {
    std::vector<mvcc::ReadView::KvHash> out;
    MutexLock lock(mu_);
    for (auto it = hashes_.rbegin(); it != hashes_.rend(); ++it) {
      out.push_back(it->second);
    }
    return out;
  }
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

// A compaction that has been applied and published, and whose removal of rows has not begun.
struct CompactionBegun {
  int64_t revision = 0;
  int64_t previous = -1;  // the watermark until then
  mvcc::ReadView after;
};

}  // namespace mainstay::server
