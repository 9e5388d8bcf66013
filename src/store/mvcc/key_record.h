// The in-memory representation of a key and its versions in the key index. KeyRecord has the role
// of etcd's keyIndex.
//
// The layout is packed, because every key of the store is in memory. A KeyRecord consists of a
// 24-byte header, a 2-byte checksum, a few varints (usually 4 bytes) and the key. If the key has
// older versions, their total size follows in 8 bytes.
//
// Ownership   Each KeyRecord and each older version is a single malloc() block, and is immutable.
#pragma once

#include <cstdint>
#include <cstring>
#include <string_view>

#include "absl/functional/function_ref.h"

#include "base/common/coding.h"
#include "base/common/types.h"
#include "store/backend/backend.h"
#include "store/mvcc/usage.h"

namespace mainstay::mvcc {

// One version of a key, with all fields decoded. `mod` and `create` are etcd's mod_revision and
// create_revision.
struct KeyVersion {
  int64_t mod = 0;
  int64_t create = 0;
  int64_t version = 0;
  int64_t lease = 0;
  uint64_t address = 0;  // Value log address of the encoded key-value. It is below 2^56.
  uint32_t sub = 0;      // Sub-revision within the transaction.
  uint32_t bytes = 0;    // Size of the encoded key-value.
  bool tombstone = false;
  // The low 16 bits of the encoded key-value's CRC-32C, for verifying reads from the value log. To
  // save memory, the index does not keep the full checksum, which is in the backend.
  uint16_t short_crc = 0;
  Revision revision() const { return {mod, sub}; }
  backend::RecordRef ref() const { return {address, bytes, short_crc, UINT16_MAX}; }
  friend bool operator==(const KeyVersion&, const KeyVersion&) = default;
};

// The packed form of a KeyVersion. The versions of a key form a linked list, newest first. The
// struct is followed in memory by a variable-length tail:
//
// 1. If there is an older version: a pointer to it, and one byte with the number of older versions
//    modulo kJumpEvery.
// 2. If that byte is 0: a Jump, which makes searching a long history take logarithmic time.
// 3. short_crc, in two bytes.
// 4. sub, mod - create, version and lease, as varints.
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
  // Length of the key, whose bytes follow this struct and its variable-length fields. Only a key's
  // newest version stores the key. In older versions the length is 0.
  uint32_t key_bytes;

  static constexpr uint8_t kJumpEvery = 16;
  // A skip link from one version of a key to a much older one, which speeds up searching a long
  // history. A version's depth is the number of older versions. A link at depth d points to the
  // depth that is d with its lowest set bit cleared, as in a Fenwick tree.
  struct Jump {
    const VersionInfo* to;
    uint64_t depth;
  };

  const char* tail() const { return reinterpret_cast<const char*>(this + 1); }
  uint8_t steps_to_jump() const {
    return has_older ? static_cast<uint8_t>(tail()[sizeof(void*)]) : 0;
  }
  bool has_jump() const { return has_older && steps_to_jump() == 0; }
  // Returns this version's skip link, or a null link with depth 0 if it has none.
  Jump jump() const {
    Jump out{};
    if (has_jump()) {
      std::memcpy(&out, tail() + sizeof(void*) + 1, sizeof out);
    }
    return out;
  }
  // Returns a pointer to the four varints that are stored after this struct. They hold the
  // sub-revision, the difference mod_revision - create_revision, etcd's `version` counter and the
  // lease ID.
  const char* numbers() const {
    return tail() + (has_older ? sizeof(void*) + 1 : 0) + (has_jump() ? sizeof(Jump) : 0) +
           sizeof(uint16_t);
  }
  uint16_t short_crc() const {
    uint16_t out = 0;
    std::memcpy(&out, numbers() - sizeof out, sizeof out);
    return out;
  }
  // Returns the next older version, or null if there is none.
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
  // Returns true if this version has a lease, which means a nonzero lease ID. The ID is stored as a
  // varint in the last bytes of tail(). There is no need to decode it, because only the varint for
  // 0 ends in a zero byte.
  bool has_lease() const { return tail()[tail_bytes - 1] != 0; }
  // Returns this version with all fields decoded.
  KeyVersion Unpack() const;
  // Returns the size of the malloc() block that holds this version. For a key's newest version,
  // that block also holds the key.
  size_t block_bytes() const {
    return sizeof(VersionInfo) + tail_bytes + key_bytes +
           (has_older && key_bytes > 0 ? sizeof(int64_t) : 0);
  }
};
static_assert(sizeof(VersionInfo) == 24);

// A key in the index, with the list of its versions. It does not hold the values.
struct KeyRecord {
  VersionInfo newest;
  std::string_view key() const { return {newest.tail() + newest.tail_bytes, newest.key_bytes}; }
  bool live() const { return !newest.tombstone; }
  // Returns the space that all versions of this key occupy, in constant time.
  Usage usage() const;
  // Returns the newest version at or before `revision`, or null if there is none. The result may be
  // a tombstone.
  const VersionInfo* At(int64_t revision) const {
    return newest.mod <= revision ? &newest : UpTo({revision, INT64_MAX});
  }
  // Returns the newest version at or before `revision`, comparing both the main revision and the
  // sub-revision. The result may be a tombstone. Returns null if there is no such version.
  const VersionInfo* UpTo(Revision revision) const;
  // Returns the version that a read at `revision` sees, or null if the key did not exist then.
  const VersionInfo* LiveAt(int64_t revision) const {
    const VersionInfo* v = At(revision);
    return v != nullptr && !v->tombstone ? v : nullptr;
  }
  // Returns the version that a reader sees after all changes up to and including `last`, which is a
  // main revision and a sub-revision. Returns null if the key did not exist at that point.
  const VersionInfo* LiveUpTo(Revision last) const {
    const VersionInfo* v = newest.mod < last.main ? &newest : UpTo(last);
    return v != nullptr && !v->tombstone ? v : nullptr;
  }
  // Allocates a KeyRecord for `key` with `newest` as its newest version. `before` is the key's
  // previous KeyRecord, or null for a new key. The versions of `before` become the older versions
  // of the result. The newest of them is copied, and the rest are shared.
  static KeyRecord* Make(std::string_view key,
                         const KeyVersion& newest,
                         const KeyRecord* before = nullptr);
  // Allocates a KeyRecord with `count` versions. Calls version(i) for each of them, from the oldest
  // down to the newest, which has the number 0. REQUIRES: count > 0.
  static KeyRecord* MakeWithHistory(std::string_view key,
                                    size_t count,
                                    absl::FunctionRef<KeyVersion(size_t)> version);
};

// etcd stores each key-value with an element header of bbolt and a revision key.
inline constexpr int64_t kEtcdVersionOverheadBytes = 16 + 17;

// Returns the bytes that a version would occupy in a leaf page of etcd's bbolt database: the
// element header, the revision key and the key-value. Summed over all versions, this gives the
// store's "logical size".
template <class Version>
int64_t LogicalBytes(const Version& v) {
  return kEtcdVersionOverheadBytes + (v.tombstone ? 1 : 0) + int64_t{v.bytes};
}
inline Usage KeyRecord::usage() const {
  int64_t older_bytes = 0;
  if (newest.has_older) {
    std::memcpy(&older_bytes, key().data() + key().size(), sizeof older_bytes);
  }
  return live() ? Usage{1, LogicalBytes(newest), older_bytes, newest.key_bytes}
                : Usage{0, 0, LogicalBytes(newest) + older_bytes};
}
// Returns an estimate of the work to write or load one version of `key` in an index checkpoint. The
// weight is 1, plus 1 for every 256 bytes of the key.
inline int64_t IndexWeight(std::string_view key) {
  return 1 + static_cast<int64_t>(key.size() / 256);
}

}  // namespace mainstay::mvcc
