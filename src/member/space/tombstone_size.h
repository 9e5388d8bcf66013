// The most disk space that the deletes of a request need. A delete writes a tombstone for each key,
// so a short request can fill a disk that its own size would fit. The functions are thread-safe,
// take O(log n) time for each range, and do not use the disk.
#pragma once

#include <algorithm>
#include <cstdint>

#include "member/control/disk_plan.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

inline int64_t TombstoneBytes(const mvcc::Usage& usage) {
  return TombstoneBytes(usage.keys, usage.key_bytes);
}

// Returns the space for the deletes in all branches of `txn`. Their ranges can overlap.
inline int64_t TombstoneBytes(const mvcc::Store& store, const mvcc::TxnRequest& txn) {
  int64_t bytes = 0;
  mvcc::ForEachOp<mvcc::DeleteRangeRequest>(txn, [&](const mvcc::DeleteRangeRequest& range) {
    // The request's own size covers a single key.
    bytes += range.range_end.empty()
                 ? 0
                 : TombstoneBytes(store.View().UsageOf({range.key, range.range_end}));
  });
  // No key is deleted twice. Without this cap, overlapping ranges could claim more than any disk
  // has, and the applier would wait for that space forever.
  return bytes == 0 ? 0 : std::min(bytes, TombstoneBytes(store.View().UsageOfPrefix("")));
}

}  // namespace mainstay::member
