#include "member/datadir/store_registry.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "member/datadir/data_dir.h"

namespace mainstay::member {
namespace {

// Returns true if nothing outside the registry refers to this store, which is waiting to be
// deleted. Both counts are then 1: the registry holds one pointer to the backend, and open_views()
// counts the store itself. The counts cannot rise again, because the registry hands out no new
// references. `store` is null for a store that never became current.
bool IsUnused(const StoreRegistry::OpenStore& open_store) {
  return open_store.backend.use_count() == 1 &&
         (open_store.store == nullptr || open_store.store->open_views() == 1);
}

void CloseAndRemove(FileSystem& files, StoreRegistry::OpenStore open_store, bool keep) {
  open_store.store.reset();  // The store borrows the backend, so it goes first.
  open_store.backend.reset();
  if (keep) {
    MS_LOG(kInfo, "keeping a faulty store for inspection").Str("path", open_store.dir);
    return;
  }
  MS_LOG(kInfo, "removing a store that is not in use any more").Str("path", open_store.dir);
  if (const Status status = RemoveStore(files, open_store.dir); !status.ok()) {
    MS_LOG(kWarn, "failed to remove a store; the next startup will try again")
        .Str("path", open_store.dir)
        .Error(Message(status));
  }
}

}  // namespace

std::shared_ptr<backend::Backend> StoreRegistry::backend() const {
  MutexLock lock(mu_);
  return current_.backend;
}

std::string StoreRegistry::dir() const {
  MutexLock lock(mu_);
  return current_.dir;
}

void StoreRegistry::Replace(std::string dir,
                            std::shared_ptr<backend::Backend> next,
                            std::unique_ptr<mvcc::Store> old,
                            std::unique_ptr<lease::Lessor> old_leases) {
  MutexLock lock(mu_);
  current_.lessor = std::move(old_leases);
  current_.store = std::move(old);
  retired_.push_back(std::exchange(current_, OpenStore{std::move(dir), std::move(next), nullptr}));
}

void StoreRegistry::Retire(OpenStore open_store) {
  MutexLock lock(mu_);
  retired_.push_back(std::move(open_store));
}

void StoreRegistry::Keep(std::string dir) {
  MutexLock lock(mu_);
  kept_ = std::move(dir);
}

void StoreRegistry::Reap(WorkPool& pool) {
  std::vector<OpenStore> unused;
  std::string kept;
  {
    MutexLock lock(mu_);
    const auto first =
        std::partition(retired_.begin(), retired_.end(),
                       [](const OpenStore& open_store) { return !IsUnused(open_store); });
    std::move(first, retired_.end(), std::back_inserter(unused));
    retired_.erase(first, retired_.end());
    kept = kept_;
  }
  for (OpenStore& open_store : unused) {
    // Give the job a shared_ptr to the store instead of moving the store into the job. If the pool
    // is full and rejects the job, the store is then still available to be queued again. A moved
    // store would be closed along with the rejected job, which would block this thread.
    auto shared = std::make_shared<OpenStore>(std::move(open_store));
    const bool keep = shared->dir == kept;
    if (!pool.TrySubmit(
            [&files = files_, shared, keep] { CloseAndRemove(files, std::move(*shared), keep); })) {
      Retire(std::move(*shared));
    }
  }
}

}  // namespace mainstay::member
