// The in-memory representation of a key and its versions in the key index. KeyRecord has the role
// of etcd's keyIndex.
//
// The layout is packed, because every version of every key is in memory. A KeyRecord consists of a
// 24-byte header, a 2-byte checksum, a few varints (usually 4 bytes) and the key. Those fields
// describe the newest version.
//
// An older version is stored as its difference from the next newer one, which takes about 10 bytes.
// The most recent differences follow the key, so a put copies them into the key's new KeyRecord.
// Once there are kVersionsPerBlock of them, they move to a HistoryBlock, which all later KeyRecords
// of the key share. The blocks form a skip list, so searching a history takes logarithmic time.
//
// Ownership   Each KeyRecord and each HistoryBlock is a single malloc() block, and is immutable.
#pragma once

#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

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

// The packed form of a key's newest version. The struct is followed in memory by a tail of
// `tail_bytes`. The tail holds short_crc in two bytes, and then sub, mod - create, version and lease
// as varints.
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
  uint32_t key_bytes;  // The length of the key, which follows the tail.

  const char* tail() const { return reinterpret_cast<const char*>(this + 1); }
  // Returns a pointer to the four varints of the tail.
  const char* numbers() const { return tail() + sizeof(uint16_t); }
  uint16_t short_crc() const {
    uint16_t out = 0;
    std::memcpy(&out, tail(), sizeof out);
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
};
static_assert(sizeof(VersionInfo) == 24);

struct HistoryBlock;  // Defined in key_record.cc.
// A larger block saves memory, but a search decodes up to this many versions.
inline constexpr size_t kVersionsPerBlock = 32;

// Points to one version of a key, or to none. It is used like a pointer to a KeyVersion, and is valid
// as long as the KeyRecord that it came from.
class VersionCursor {
 public:
  VersionCursor() = default;  // Points to no version.
  explicit operator bool() const { return valid_; }
  const KeyVersion& operator*() const { return version_; }
  const KeyVersion* operator->() const { return &version_; }
  // Moves to the next older version, or to none. REQUIRES: the cursor points to a version.
  void Next();
  // Returns a copy of this cursor after Next().
  VersionCursor older() const {
    VersionCursor out = *this;
    out.Next();
    return out;
  }

 private:
  friend struct KeyRecord;
  KeyVersion version_;
  std::string_view differences_;         // The older versions in the same KeyRecord or block.
  const HistoryBlock* block_ = nullptr;  // The versions that are older than those.
  bool valid_ = false;
};

// A key in the index, with its versions. It does not hold the values.
struct KeyRecord {
  VersionInfo newest;
  std::string_view key() const { return {newest.tail() + newest.tail_bytes, newest.key_bytes}; }
  bool live() const { return !newest.tombstone; }
  // Returns the space that all versions of this key occupy, in constant time.
  Usage usage() const;
  // Returns the size of the malloc() block that holds this KeyRecord.
  size_t block_bytes() const;
  // Returns the memory that the versions other than the newest take, in constant time.
  int64_t history_memory() const;

  // Returns the newest version, from which the cursor can reach all others.
  VersionCursor Versions() const;
  // Returns the newest version at or before `revision`, or none. The result may be a tombstone.
  VersionCursor At(int64_t revision) const { return UpTo({revision, INT64_MAX}); }
  // Returns the newest version at or before `revision`, comparing both the main revision and the
  // sub-revision. The result may be a tombstone, or none.
  VersionCursor UpTo(Revision revision) const;
  // Returns the version that a read at `revision` sees, or nullopt if the key did not exist then.
  std::optional<KeyVersion> LiveAt(int64_t revision) const {
    return LiveUpTo({revision, INT64_MAX});
  }
  // Returns the version that a reader sees after all changes up to and including `last`, which is a
  // main revision and a sub-revision. Returns nullopt if the key did not exist at that point.
  std::optional<KeyVersion> LiveUpTo(Revision last) const {
    if (newest.mod < last.main) {
      return live() ? std::optional(newest.Unpack()) : std::nullopt;
    }
    const VersionCursor v = UpTo(last);
    return v && !v->tombstone ? std::optional(*v) : std::nullopt;
  }

  // Allocates a KeyRecord for `key` with `newest` as its newest version. `before` is the key's
  // previous KeyRecord, or null for a new key. The versions of `before` become the older versions
  // of the result, which shares its HistoryBlocks.
  static KeyRecord* Make(std::string_view key,
                         const KeyVersion& newest,
                         const KeyRecord* before = nullptr);
  // Calls `visit` with each HistoryBlock of this key and its size. `visit` may free the block.
  void ForEachBlock(absl::FunctionRef<void(const void*, size_t)> visit) const;
  // Frees `record` and its HistoryBlocks. REQUIRES: no other KeyRecord shares those blocks.
  static void Destroy(const KeyRecord* record);
};

// Builds a KeyRecord from all its versions, without holding a second copy of them. Not thread-safe.
class KeyRecordBuilder {
 public:
  KeyRecordBuilder() = default;
  KeyRecordBuilder(const KeyRecordBuilder&) = delete;
  KeyRecordBuilder& operator=(const KeyRecordBuilder&) = delete;
  ~KeyRecordBuilder();

  // Adds a version that is older than those added before.
  void Add(const KeyVersion& version);
  // Returns a new KeyRecord with the added versions, or null if there are none. The builder is then
  // empty again.
  KeyRecord* Finish(std::string_view key);

 private:
  void EndBlock();

  size_t count_ = 0;
  KeyVersion newest_, last_added_;
  int64_t older_bytes_ = 0;
  std::string recent_;                 // The differences that will follow the key.
  std::string open_block_;             // The differences for the next block.
  std::vector<HistoryBlock*> blocks_;  // The newest first. They are not linked yet.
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
  if (newest.has_older) {  // This number is the first field after the key.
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
