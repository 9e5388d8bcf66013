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
    // Set only after the store has been retired (queued for deletion). While a store is in use, the
    // member owns its mvcc::Store.
    std::unique_ptr<mvcc::Store> store;
    // The store's leases. Set only after the store has been retired (queued for deletion), so that
    // they are freed together with the store.
    std::unique_ptr<lease::Lessor> lessor = nullptr;
  };
  StoreRegistry(FileSystem& files, OpenStore current) : files_(files), current_(std::move(current)) {}

  // Returns the current backend. It stays open as long as the pointer is held.
  std::shared_ptr<backend::Backend> backend() const;
  // Returns the directory of the current store.
  std::string dir() const;
  // Switches to a new store, whose directory is `dir` and whose backend is `next`. The previous
  // store is queued for deletion by Reap(). `old` and `old_leases` are its in-memory state, which
  // is kept alive because readers may still use it.
  void Replace(std::string dir,
               std::shared_ptr<backend::Backend> next,
               std::unique_ptr<mvcc::Store> old,
               std::unique_ptr<lease::Lessor> old_leases);
  // Queues a store for removal by Reap().
  void Retire(OpenStore open_store);
  // Makes Reap() close the store in `dir` without deleting its files, so that an operator can
  // inspect a damaged store. Only the `dir` of the latest call is kept.
  void Keep(std::string dir);
  // Closes and deletes the retired (replaced or unwanted) stores that are no longer in use. The
  // work runs on `pool`. Call this method periodically.
  void Reap(WorkPool& pool);

 private:
  FileSystem& files_;
  mutable Mutex mu_;
  OpenStore current_ ABSL_GUARDED_BY(mu_);
  std::string kept_ ABSL_GUARDED_BY(mu_);
  std::vector<OpenStore> retired_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
