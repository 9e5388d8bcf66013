// A published state of the store, and how long what it uses must live.
//
// A version keeps its successor alive. So while a view of version v lives, v and all later versions
// do; what the step from v to v+1 replaced is used by v and earlier ones only and is freed with v,
// after every earlier version has gone.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

#include "backend/backend.h"
#include "mvcc/record_cache.h"
#include "mvcc/tree.h"

namespace mainstay::mvcc {

// What every version of one store shares.
struct Shared {
  Shared(backend::Backend& b, size_t cache_bytes, size_t sort_max)
      : backend(b), cache(cache_bytes), sort_bytes_max(sort_max) {}
  backend::Backend& backend;
  mutable RecordCache cache;
  mutable std::atomic<uint64_t> looks = 0;  // of lists into the cache
  const size_t sort_bytes_max;
  mutable std::atomic<size_t> sort_bytes = 0;
};

struct PublishedState {
  std::shared_ptr<const Shared> shared;
  const Node* root = nullptr;
  int64_t revision = 1;
  int64_t compact_revision = -1;
  int64_t logical_bytes = 0;

  // Written once, by the apply thread, when the next version is published.
  std::shared_ptr<PublishedState> next;
  Garbage replaced;

  // Frees a long chain of versions in a loop instead of recursively. A successor whose count drops
  // to zero passes its own successor to that loop.
  ~PublishedState() {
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

// The record of one version of a key: from the cache or the backend. Empty result: DataLoss.
StatusOr<Buffer> FetchRecord(const Shared& shared,
                             std::string_view key,
                             const VersionInfo& version);

}  // namespace mainstay::mvcc
