// Estimates of the disk space for deleting and compacting keys. `all_bytes` is that space for all
// keys, from DiskPlan::tombstone_bytes. The functions are thread-safe and do not use the disk.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "store/mvcc/store.h"

namespace mainstay::member {

// Returns the space for `count` keys that are as long as `key`.
inline int64_t TombstoneBytes(const mvcc::ReadView& view,
                              int64_t count,
                              std::string_view key,
                              int64_t all_bytes) {
  constexpr int64_t kOverheadBytes = 64;
  return count * std::min(kOverheadBytes + 2 * std::ssize(key),
                          all_bytes / (view.UsageOfPrefix("").keys + 1));
}

// Returns the space for the keys in `range`.
inline int64_t TombstoneBytes(const mvcc::ReadView& view,
                              const mvcc::DeleteRangeRequest& range,
                              int64_t all_bytes) {
  return TombstoneBytes(view, view.UsageOf({range.key, range.range_end}).keys,
                        view.FirstKeyFrom(range.key).value_or(""), all_bytes);
}

}  // namespace mainstay::member
