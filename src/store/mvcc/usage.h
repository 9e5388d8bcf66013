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
  int64_t key_bytes = 0;  // The total length of the keys that exist.

  int64_t bytes() const { return live_bytes + history_bytes; }
  Usage& operator+=(const Usage& other) {
    keys += other.keys;
    live_bytes += other.live_bytes;
    history_bytes += other.history_bytes;
    key_bytes += other.key_bytes;
    return *this;
  }
  friend Usage operator-(const Usage& a, const Usage& b) {
    return {a.keys - b.keys, a.live_bytes - b.live_bytes, a.history_bytes - b.history_bytes,
            a.key_bytes - b.key_bytes};
  }
  friend bool operator==(const Usage&, const Usage&) = default;
};

// The size of the key index. A deleted key stays in it until a compaction removes its tombstone.
struct IndexSize {
  int64_t keys = 0;       // The number of keys, including the deleted ones.
  int64_t key_bytes = 0;  // Their total length.
  // The memory of the index. It includes a tombstone for each key that exists, so deletes add nothing.
  int64_t memory_bytes = 0;
  int64_t history_memory_bytes = 0;  // The part of that memory that a compaction can free.
};

// The "leftover" consists of the tombstones that a compaction keeps, because a watch may start at the
// compacted revision and must see its deletes. Only a compaction at a later revision frees them.
struct Leftover {
  int64_t bytes = 0;   // They are part of Usage::history_bytes.
  int64_t memory = 0;  // It is part of IndexSize::history_memory_bytes.
};

// Returns the memory that the index needs for the newest versions of `keys` keys with a total length of
// `key_bytes`. The allocator rounds sizes up by an eighth on average.
constexpr int64_t IndexMemoryOf(int64_t keys, int64_t key_bytes) {
  return 48 * keys + key_bytes + key_bytes / 8;
}
// The memory that an update and a delete of a key usually add. IndexSize has what they really took.
inline constexpr int64_t kUpdateMemoryBytes = 12, kDeleteMemoryBytes = 40;

}  // namespace mainstay::mvcc
