// expansion_guard.h explains what an expansion is, and why the applier waits for it.
#include "member/apply/expansion_guard.h"

#include <algorithm>
#include <set>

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

int64_t ExpansionGuard::Of(const mvcc::PutRequest& put) const {
  // The view lacks the current batch, which may have enlarged the value. A retry sees that batch.
  return put.ignore_value
             ? store_.View().UsageOf({put.key, {}}).live_bytes + UnwrittenBytesOf(store_)
             : 0;
}

int64_t ExpansionGuard::Of(const mvcc::DeleteRangeRequest& range) const {
  // The request's own size covers the tombstone of a single key.
  return range.range_end.empty()
             ? 0
             : TombstoneBytes(store_.View().UsageOf({range.key, range.range_end}));
}

int64_t ExpansionGuard::Of(const mvcc::TxnRequest& txn) const {
  int64_t bytes = TombstoneBytes(store_, txn);
  std::set<std::string_view> copied;  // Several branches may put the same key, but only one runs.
  mvcc::ForEachOp<mvcc::PutRequest>(txn, [&](const mvcc::PutRequest& put) {
    bytes += put.ignore_value && copied.insert(put.key).second ? Of(put) : 0;
  });
  return bytes;
}

int64_t ExpansionGuard::Of(LeaseId lease) const {
  return TombstoneBytes(store_.UsageOfLease(lease));
}

bool ExpansionGuard::Fits(int64_t bytes) {
  const int64_t unit = c_.options.disk_unit();
  // Reading the free space is a system call, which every small revocation should not have to pay
  // for. Up to half a unit passes unchecked, and each check below leaves that much space for it. A
  // retry is always checked, because only the check ends the wait.
  if (!waiting() && unchecked_bytes_ + bytes < unit / 2) {
    unchecked_bytes_ += bytes;
    return true;
  }
  unchecked_bytes_ = 0;
  // The later entries in the log were promised their space, and so was the current batch. `logged`
  // minus `applied` is the worst-case cost of those entries: three times their size, for the WAL,
  // the value log and RocksDB. Dividing by DiskCostOf(1) turns it back into their size, as an
  // estimate of what the store will add.
  const int64_t needed = bytes + UnwrittenBytesOf(store_) + unit / 2 +
                         (disk_.logged.load() - disk_.applied.load()) / DiskCostOf(1);
  // What the backend holds in memory will take disk space at its next flush.
  const auto unflushed = static_cast<int64_t>(stores_.backend()->unflushed_bytes());
  const int64_t missing = needed - FreeBytesOf(c_.files, c_.member_dir);
  if (missing + unflushed <= 0) {
    // The disk plan predates this write, so new entries must find its space charged.
    disk_.expanded += bytes;
    StopWaiting();
    return true;
  }
  // The disk plan keeps this much from new entries, which would otherwise take all freed space.
  disk_.apply_wanted.store(needed);
  // Flush first, because that replaces the estimate for the unflushed data by its real size. Ask
  // for the ballast only if it can close the gap. Otherwise it would be spent in vain, and the
  // member needs it to start on a full disk.
  if (unflushed > 0) {
    stores_.backend()->RequestFlush();
  } else if (missing < kBallastUnits * unit) {
    disk_.Want(needed);
    disk_.needs_ballast.store(true);
  }
  // Nothing reports that space has been freed, so the applier polls.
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
