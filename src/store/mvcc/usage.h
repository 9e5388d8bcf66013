// Usage describes how much of the store a set of keys occupies.
#pragma once

#include <cstdint>

namespace mainstay::mvcc {

// The sizes are logical bytes, the unit of the store's quota (see LogicalBytes() in key_record.h).
struct Usage {
  int64_t keys = 0;        // The number of keys that exist.
  int64_t live_bytes = 0;  // The size of the newest versions of those keys.
  // The size of all other versions, including tombstones. A compaction can free these bytes.
  int64_t history_bytes = 0;

  int64_t bytes() const { return live_bytes + history_bytes; }
  Usage& operator+=(const Usage& other) {
    keys += other.keys;
    live_bytes += other.live_bytes;
    history_bytes += other.history_bytes;
    return *this;
  }
  friend Usage operator-(const Usage& a, const Usage& b) {
    return {a.keys - b.keys, a.live_bytes - b.live_bytes, a.history_bytes - b.history_bytes};
  }
  friend bool operator==(const Usage&, const Usage&) = default;
};

}  // namespace mainstay::mvcc
