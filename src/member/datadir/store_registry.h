// StoreRegistry owns the backend of the current store and disposes of retired stores. A store is
// retired when a snapshot replaces it, or when it was built from a snapshot that turned out not to
// be needed.
//
// Invariants  A retired store stays open and on disk while any view, snapshot or job uses it.
// Threads     Replace() runs on the apply thread. The other methods are thread-safe.
// Limits      The number of retired stores is bounded by the rate of incoming snapshots, which are
//             received one at a time, and by the lifetime of views.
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
  // A store's directory and the open objects that belong to it.
  struct OpenStore {
    std::string dir;
    std::shared_ptr<backend::Backend> backend;
    // Set only for a retired store. The mvcc::Store of the current store is owned by the member and
    // not by this registry.
    std::unique_ptr<mvcc::Store> store;
    // The leases of a retired store, which are freed together with that store. Null for the current
    // store.
    std::unique_ptr<lease::Lessor> lessor = nullptr;
  };
  StoreRegistry(FileSystem& files, OpenStore current) : files_(files), current_(std::move(current)) {}

  // Returns the current backend. It stays open as long as the pointer is held.
  std::shared_ptr<backend::Backend> backend() const;
  // Returns the directory of the current store.
  std::string dir() const;
  // Makes `next`, which is stored in `dir`, the current backend and retires the previous backend.
  // `old` and `old_leases` are the previous store's in-memory state, which views may still read.
  void Replace(std::string dir,
               std::shared_ptr<backend::Backend> next,
               std::unique_ptr<mvcc::Store> old,
               std::unique_ptr<lease::Lessor> old_leases);
  // Queues a store for removal by Reap().
  void Retire(OpenStore open_store);
  // Makes Reap() close the store in `dir` without deleting its files, so that an operator can
  // inspect a faulty store. Only one store is kept: each call replaces the previous `dir`.
  void Keep(std::string dir);
  // Closes and deletes, on `pool`, the retired stores that are no longer in use. Call it
  // periodically.
  void Reap(WorkPool& pool);

 private:
  FileSystem& files_;
  mutable Mutex mu_;
  OpenStore current_ ABSL_GUARDED_BY(mu_);
  std::string kept_ ABSL_GUARDED_BY(mu_);
  std::vector<OpenStore> retired_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
