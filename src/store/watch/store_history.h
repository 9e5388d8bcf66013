// StoreHistory implements HistorySource by reading past revisions from the MVCC store.
//
// Threads     All methods are thread-safe. Each read uses its own ReadView, so it does not block
//             writes or compaction.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <utility>

#include "base/common/mutex.h"
#include "store/mvcc/store.h"
#include "store/watch/history.h"

namespace mainstay::watch {

class StoreHistory : public HistorySource {
 public:
  // Reads from `store`, which must outlive this object.
  explicit StoreHistory(const mvcc::Store& store)
      : StoreHistory([&store] { return store.View(); }) {}
  // Reads from a store that may be replaced, for example by a snapshot. `view` must be thread-safe
  // and return the latest view of the current store.
  explicit StoreHistory(std::function<mvcc::ReadView()> view) : view_(std::move(view)) {}

  // Implements HistorySource::Read(). Returns kCompacted if request.from has been compacted,
  // kCorrupt if stored data is corrupt, and kInternal for any other failure. The last two errors
  // are logged.
  ErrorOr<HistoryChunk> Read(const Request& request) override;
  int64_t compacted_revision() const override { return view_().compact_revision(); }
  std::shared_ptr<const void> Retain() override;
  int64_t oldest_revision() override { return RetainedView().compact_revision(); }

 private:
  // Returns the latest view, extended into the past by the oldest usable result of Retain().
  mvcc::ReadView RetainedView();

  const std::function<mvcc::ReadView()> view_;
  Mutex mu_;
  std::deque<std::weak_ptr<const mvcc::HeldView>> retained_ ABSL_GUARDED_BY(mu_);  // Oldest first.
};

}  // namespace mainstay::watch
