#include "member/datadir/store_registry.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "member/datadir/data_dir.h"

namespace mainstay::server {
namespace {

// Returns true if only the registry refers to the store. A retired store gets no new references, so
// it then stays unused.
bool IsUnused(const StoreRegistry::Engine& engine) {
  return engine.backend.use_count() == 1 &&
         (engine.store == nullptr || engine.store->open_views() == 1);
}

void CloseAndRemove(FileSystem& files, StoreRegistry::Engine engine, bool keep) {
  engine.store.reset();
  engine.backend.reset();
  if (keep) {
    MS_LOG(kInfo, "keeping a faulty store for inspection").Str("path", engine.dir);
    return;
  }
  MS_LOG(kInfo, "removing a store that is not in use any more").Str("path", engine.dir);
  if (const Status status = RemoveStore(files, engine.dir); !status.ok()) {
    MS_LOG(kWarn, "failed to remove a store; the next startup will try again")
        .Str("path", engine.dir)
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
  retired_.push_back(std::exchange(current_, Engine{std::move(dir), std::move(next), nullptr}));
}

void StoreRegistry::Retire(Engine engine) {
  MutexLock lock(mu_);
  retired_.push_back(std::move(engine));
}

void StoreRegistry::Keep(std::string dir) {
  MutexLock lock(mu_);
  kept_ = std::move(dir);
}

void StoreRegistry::Reap(WorkPool& pool) {
  std::vector<Engine> unused;
  std::string kept;
  {
    MutexLock lock(mu_);
    const auto first = std::partition(retired_.begin(), retired_.end(),
                                      [](const Engine& engine) { return !IsUnused(engine); });
    std::move(first, retired_.end(), std::back_inserter(unused));
    retired_.erase(first, retired_.end());
    kept = kept_;
  }
  for (Engine& engine : unused) {
    // Share the store with the job, so that it is not closed on this thread if the pool rejects the
    // job.
    auto shared = std::make_shared<Engine>(std::move(engine));
    const bool keep = shared->dir == kept;
    if (!pool.TrySubmit(
            [&files = files_, shared, keep] { CloseAndRemove(files, std::move(*shared), keep); })) {
      Retire(std::move(*shared));
    }
  }
}

}  // namespace mainstay::server
