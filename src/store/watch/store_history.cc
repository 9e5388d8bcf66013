#include "store/watch/store_history.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"

namespace mainstay::watch {
namespace {

using History = mvcc::ReadView::History;

ErrorOr<History> ReadView(const mvcc::ReadView& view,
                          const HistorySource::Request& request,
                          int64_t to,
                          bool prev_kv) {
  const auto revisions_max = static_cast<size_t>(to - request.from + 1);
  StatusOr<ErrorOr<History>> read =
      view.ReadHistory(request.from, to, request.bytes_max, revisions_max, prev_kv, request.part);
  // If the read reports corruption, repeat it once. The damage may have happened in memory, after
  // intact data was read from disk, and then the second read succeeds.
  if (absl::IsDataLoss(read.status())) {
    read =
        view.ReadHistory(request.from, to, request.bytes_max, revisions_max, prev_kv, request.part);
  }
  if (!read.ok()) {
    MS_LOG(kError, "failed to read history of the store")
        .Num("from-revision", request.from)
        .Error(Message(read.status()));
    return absl::IsDataLoss(read.status()) ? Error::kCorrupt : Error::kInternal;
  }
  return *std::move(read);
}

}  // namespace

std::shared_ptr<const void> StoreHistory::Retain() {
  auto held = std::make_shared<const mvcc::HeldView>(view_().Hold());
  MutexLock lock(mu_);
  while (!retained_.empty() && retained_.front().expired()) {
    retained_.pop_front();
  }
  retained_.push_back(held);
  return held;
}

mvcc::ReadView StoreHistory::RetainedView() {
  MutexLock lock(mu_);
  mvcc::ReadView view = view_();
  for (; !retained_.empty(); retained_.pop_front()) {
    const std::shared_ptr<const mvcc::HeldView> held = retained_.front().lock();
    if (std::optional<mvcc::ReadView> extended = held ? held->Extend(view) : std::nullopt) {
      return *std::move(extended);
    }
  }
  return view;
}

ErrorOr<HistoryChunk> StoreHistory::Read(const Request& request) {
  const mvcc::ReadView view = RetainedView();
  const int64_t to = std::min(request.to, view.revision());
  if (to < request.from) {
    return HistoryChunk{.batches = {}, .last_revision = request.from - 1};
  }
  ErrorOr<History> read = ReadView(view, request, to, request.prev_kv);
  if (read.error() == Error::kCompacted && request.prev_kv &&
      request.from >= view.compact_revision()) {
    // Revision `from` still exists, so the read failed only because compaction has removed an
    // event's previous value. That can happen only at the compacted revision itself, which must be
    // `from`. Read just that revision again, without prev_kv.
    read = ReadView(view, request, request.from, false);
  }
  if (!read.ok()) {
    return read.error();
  }
  return HistoryChunk{.batches = std::move(read->batches),
                      .last_revision = read->last_revision,
                      .rest = std::move(read->rest)};
}

}  // namespace mainstay::watch
