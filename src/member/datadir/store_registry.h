// StoreRegistry owns the backend of the current store, and deletes stores that are no longer
// needed. A store that is waiting to be deleted is called "retired". A store is retired when a
// snapshot replaces it. A store that was built from a received snapshot is also retired if Raft
// rejects that snapshot.
//
// Invariants  A retired store stays open and on disk while any reader, snapshot or background job
//             uses it.
// Threads     Replace() runs on the apply thread. The other methods are thread-safe.
// Limits      The number of retired stores has no fixed limit. It stays small, because snapshots
//             are received one at a time and readers eventually finish.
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

namespace mainstay::member {

class StoreRegistry {
 public:
  // A store's directory and the open objects that belong to it.
  struct OpenStore {
    std::string dir;
    std::shared_ptr<backend::Backend> backend;
    // The store's in-memory MVCC state. The running member owns that state, so this field is null
    // for the current store. When the store is replaced, the state moves here and stays alive until
    // its last readers have finished.
    std::unique_ptr<mvcc::Store> store;
    // The store's leases. Set only after the store has been retired (queued for deletion), so that
    // they are freed together with the store.
    std::unique_ptr<lease::Lessor> lessor = nullptr;
  };
  StoreRegistry(FileSystem& files, OpenStore current)
      : files_(files), current_(std::move(current)) {}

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
  // inspect a damaged store. Only one store is spared, so each call overrides the previous one.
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

}  // namespace mainstay::member
