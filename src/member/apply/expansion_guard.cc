#include "member/apply/expansion_guard.h"

#include <algorithm>
#include <memory>
#include <variant>
#include <vector>

#include "base/common/log.h"
#include "member/datadir/ballast.h"
#include "member/space/tombstone_size.h"

namespace mainstay::member {
namespace {

// Returns by how much the applier's current batch has enlarged the store.
int64_t UnwrittenBytesOf(const mvcc::Store& store) {
  return std::max<int64_t>(store.logical_bytes() - store.published_logical_bytes(), 0);
}

}  // namespace

ExpansionGuard::Expansion ExpansionGuard::Of(const mvcc::PutRequest& put) const {
  if (!put.ignore_value) {
    return {};
  }
  // The view lacks the current batch, which may have enlarged the value. A retry sees that batch.
  return {.values = store_.View().UsageOf({put.key, {}}).live_bytes + UnwrittenBytesOf(store_)};
}

ExpansionGuard::Expansion ExpansionGuard::Of(const mvcc::DeleteRangeRequest& range) const {
  if (range.range_end.empty()) {
    return {};
  }
  return {.tombstones = TombstoneBytes(store_.View(), range, disk_.plan.Get().tombstone_bytes)};
}

ExpansionGuard::Expansion ExpansionGuard::Of(const mvcc::TxnRequest& txn) const {
  Expansion most;
  for (const std::vector<mvcc::Op>* branch : {&txn.success, &txn.failure}) {
    Expansion sum;
    for (const mvcc::Op& op : *branch) {
      if (const auto* put = std::get_if<mvcc::PutRequest>(&op.request)) {
        sum.values += Of(*put).values;
      } else if (const auto* range = std::get_if<mvcc::DeleteRangeRequest>(&op.request)) {
        sum.tombstones += Of(*range).tombstones;
      } else if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnRequest>>(&op.request)) {
        const Expansion inner = Of(**nested);
        sum = {sum.values + inner.values, sum.tombstones + inner.tombstones};
      }
    }
    most = {std::max(most.values, sum.values), std::max(most.tombstones, sum.tombstones)};
  }
  return most;
}

ExpansionGuard::Expansion ExpansionGuard::Of(LeaseId lease) const {
  const mvcc::ReadView view = store_.View();
  Expansion out;
  lessor_.Inspect(lease, [&](int64_t, const lease::KeySet& keys) {
    if (!keys.empty()) {
      out.tombstones =
          TombstoneBytes(view, std::ssize(keys), *keys.begin(), disk_.plan.Get().tombstone_bytes);
    }
  });
  return out;
}

bool ExpansionGuard::Fits(Expansion expansion) {
  const int64_t unit = c_.options.disk_unit();
  // Ranges can overlap, and a third of the space for all tombstones is only for their compaction.
  const int64_t bytes =
      expansion.values + std::min(expansion.tombstones, disk_.plan.Get().tombstone_bytes / 3 * 2);
  if (!waiting() && unchecked_bytes_ + bytes < unit / 2) {
    unchecked_bytes_ += bytes;
    return true;
  }
  unchecked_bytes_ = 0;
  // The later entries in the log were promised their space, and so was the current batch.
  const int64_t needed = bytes + UnwrittenBytesOf(store_) + unit / 2 +
                         (disk_.logged.load() - disk_.applied.load()) / DiskCostOf(1);
  const auto unflushed = static_cast<int64_t>(stores_.backend()->unflushed_bytes());
  const int64_t missing = needed - FreeBytesOf(c_.files, c_.member_dir);
  if (missing + unflushed <= 0) {
    disk_.expanded += bytes;
    StopWaiting();
    return true;
  }
  disk_.apply_wanted.store(needed);
  if (unflushed > 0) {
    stores_.backend()->RequestFlush();
  } else if (missing < kBallastUnits * unit) {
    disk_.Want(needed);
    disk_.needs_ballast.store(true);
  }
  retry_at_ = c_.clock.Now() + c_.options.heartbeat;
  if (warnings_.Allow(c_.clock.Now())) {
    MS_LOG(kWarn,
           "the disk is too full to apply the next entry; if this continues, free some space or "
           "enlarge the disk")
        .Num("needed-bytes", needed);
  }
  return false;
}

void ExpansionGuard::StopWaiting() {
  retry_at_ = kNever;
  disk_.apply_wanted.store(0);
}

}  // namespace mainstay::member
