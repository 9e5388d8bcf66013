// server::StoreRegistry: the engine of the store in use, and the stores that are no longer needed:
// replaced by a leader's snapshot, or made from one that was not wanted.
//
// Invariants  A replaced store stays open and on disk while a view, a snapshot or a job uses it.
// Threads     backend(), Retire(), Reap(): any. Replace(): "apply".
// Limits      What is retired is bounded by the snapshots that come (SnapshotReceiver: one at a
//             time) and by how long views live.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "store/backend/backend.h"
#include "store/lease/lessor.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

class StoreRegistry {
 public:
  struct Engine {
    std::string dir;
    std::shared_ptr<backend::Backend> backend;
    std::unique_ptr<mvcc::Store> store;  // null for the one in use: it stands in mvcc::Store
    std::unique_ptr<lease::Lessor> lessor = nullptr;  // of a retired one; only to be freed with it
  };
  StoreRegistry(FileSystem& files, Engine current) : files_(files), current_(std::move(current)) {}

  // The store stays open while the pointer is held.
  std::shared_ptr<backend::Backend> backend() const;
  std::string dir() const;
  // The engine in use is `next` from now on; what views still read of the old one is `old`.
  void Replace(std::string dir,
               std::shared_ptr<backend::Backend> next,
               std::unique_ptr<mvcc::Store> old,
               std::unique_ptr<lease::Lessor> old_leases);
  void Retire(Engine engine);
  // The store in `dir` is not removed when it is closed. Of the last such call.
  void Keep(std::string dir);
  // Closes and removes unused stores on `pool`. Call it periodically.
  void Reap(WorkPool& pool);

 private:
  FileSystem& files_;
  mutable Mutex mu_;
  Engine current_ ABSL_GUARDED_BY(mu_);
  std::string kept_ ABSL_GUARDED_BY(mu_);
  std::vector<Engine> retired_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
