// What the index knows of a key and its versions. Every key is in memory, so these are packed: 24
// bytes, two bytes of checksum, what is seldom needed as varints (usually 4 bytes), then the key.
//
// Ownership  Each is one block of malloc(), immutable once made.
#pragma once

#include <cstdint>
#include <cstring>
#include <span>
#include <string_view>

#include "base/common/coding.h"
#include "base/common/types.h"
#include "store/backend/backend.h"

namespace mainstay::mvcc {

// One version of a key, unpacked.
struct KeyVersion {
  int64_t mod = 0;
  int64_t create = 0;
  int64_t version = 0;
  int64_t lease = 0;
  uint64_t address = 0;  // of its record; below 2^56
  uint32_t sub = 0;
  uint32_t bytes = 0;  // of its record
  bool tombstone = false;
  // The low half of the record's CRC-32C. Each read checks it. The row holds the whole checksum.
  uint16_t short_crc = 0;
  Revision revision() const { return {mod, sub}; }
  backend::RecordRef ref() const { return {address, bytes, short_crc, UINT16_MAX}; }
  friend bool operator==(const KeyVersion&, const KeyVersion&) = default;
};

// A packed version. Its tail follows it in memory: links if there is an older version, short_crc,
// then sub, mod - create, version and lease. The links are a pointer to that version and the number of older
// ones modulo kJumpEvery, in one byte. Where that is 0 a Jump follows, so that a search in a long
// history takes logarithmic time.
struct VersionInfo {
  VersionInfo() = default;
  VersionInfo(const VersionInfo&) = delete;
  VersionInfo& operator=(const VersionInfo&) = delete;

  int64_t mod;
  uint64_t address : 56;
  uint64_t tail_bytes : 6;
  bool tombstone : 1;
  bool has_older : 1;
  uint32_t bytes;
  uint32_t key_bytes;  // behind the tail, in a KeyRecord only

  static constexpr uint8_t kJumpEvery = 16;
  // From the version with `depth` older ones to that whose depth lacks the lowest bit of this one.
  struct Jump {
    const VersionInfo* to;
    uint64_t depth;
  };

  const char* tail() const { return reinterpret_cast<const char*>(this + 1); }
  uint8_t steps_to_jump() const {
    return has_older ? static_cast<uint8_t>(tail()[sizeof(void*)]) : 0;
  }
  bool has_jump() const { return has_older && steps_to_jump() == 0; }
  // Zeros if there is none.
  Jump jump() const {
    Jump out{};
    if (has_jump()) {
      std::memcpy(&out, tail() + sizeof(void*) + 1, sizeof out);
    }
    return out;
  }
  const char* numbers() const {
    return tail() + (has_older ? sizeof(void*) + 1 : 0) + (has_jump() ? sizeof(Jump) : 0) +
           sizeof(uint16_t);
  }
  uint16_t short_crc() const {
    uint16_t out = 0;
    std::memcpy(&out, numbers() - sizeof out, sizeof out);
    return out;
  }
  const VersionInfo* older() const {
    const VersionInfo* out = nullptr;
    if (has_older) {
      std::memcpy(&out, tail(), sizeof(void*));
    }
    return out;
  }
  Revision revision() const {
    const auto first = static_cast<uint8_t>(*numbers());
    return {mod, first < 0x80 ? first : Unpack().sub};
  }
  backend::RecordRef ref() const { return {address, bytes, short_crc(), UINT16_MAX}; }
  // Only the varint of 0 ends with a zero byte.
  bool has_lease() const { return tail()[tail_bytes - 1] != 0; }
  KeyVersion Unpack() const;
  // The size of its allocation, with the key if it has one.
  size_t block_bytes() const { return sizeof(VersionInfo) + tail_bytes + key_bytes; }
};
static_assert(sizeof(VersionInfo) == 24);

// A key and its versions, newest first.
struct KeyRecord {
  VersionInfo newest;
  std::string_view key() const { return {newest.tail() + newest.tail_bytes, newest.key_bytes}; }
  bool live() const { return !newest.tombstone; }
  // The version that a reader at `revision` sees; null if the key had none then. May be a
  // tombstone.
  const VersionInfo* At(int64_t revision) const {
    return newest.mod <= revision ? &newest : UpTo({revision, INT64_MAX});
  }
  // The newest version that is not after `revision`; null if there is none.
  const VersionInfo* UpTo(Revision revision) const;
  // The newest version visible at `revision`; null if the key was deleted by then.
  const VersionInfo* LiveAt(int64_t revision) const {
    const VersionInfo* v = At(revision);
    return v != nullptr && !v->tombstone ? v : nullptr;
  }
  // The same for a reader that sees the changes up to `last`.
  const VersionInfo* LiveUpTo(Revision last) const {
    const VersionInfo* v = newest.mod < last.main ? &newest : UpTo(last);
    return v != nullptr && !v->tombstone ? v : nullptr;
  }
  // The versions of `before`, if there is one, follow `newest`; its older ones are shared.
  static KeyRecord* Make(std::string_view key,
                         const KeyVersion& newest,
                         const KeyRecord* before = nullptr);
  // `versions`: newest first. REQUIRES: there is one.
  static KeyRecord* MakeWithHistory(std::string_view key, std::span<const KeyVersion> versions);
};

// Bytes that etcd's page layout takes for a version: element, revision key and record.
inline int64_t LogicalBytes(const KeyVersion& v) {
  return 16 + (v.tombstone ? 18 : 17) + int64_t{v.bytes};
}
// What it costs to save or load one version of `key`, counted in versions of short keys.
inline int64_t IndexWeight(std::string_view key) {
  return 1 + static_cast<int64_t>(key.size() / 256);
}

}  // namespace mainstay::mvcc
