// The encoding of the MVCC store's backend entries. The first byte of a key gives its kind:
//
// - 'r' + revision key: a revision entry. There is one for each retained put or delete. It holds
//   the user key, the key's metadata and the value log address of the encoded key-value.
// - 'x' + sequence number: a removal entry. It lists the versions that one compaction step deleted,
//   so that startup can bring an older index checkpoint up to date.
// - 'i': the IDs of the last two index checkpoints that this store wrote.
//
// Sources     docs/internals/on-disk-format.md gives the byte layout.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/types.h"
#include "store/backend/backend.h"
#include "store/mvcc/key_record.h"
#include "store/mvcc/request.h"

namespace mainstay::mvcc {

// The backend key range ["r", "s") of the revision entries. There is one such entry for each
// retained put or delete.
inline constexpr std::string_view kRevisionEntries = "r", kRevisionEntriesEnd = "s";
// The backend key range ["x", "y") of the removal entries. Each lists the versions that one
// compaction step deleted.
inline constexpr std::string_view kRemovalEntries = "x", kRemovalEntriesEnd = "y";

// Returns the key under which etcd stores `revision` in its "key" bucket. The key has 17 bytes, or
// 18 for a tombstone.
std::string RevisionKey(Revision revision, bool tombstone);
// Returns the backend key of a revision entry, which is 'r' followed by RevisionKey().
std::string RevisionEntryKey(Revision revision, bool tombstone);
// Returns the smallest backend key of any revision entry with the main revision `main`, for use as
// an iterator bound.
std::string RevisionEntryLowerBound(int64_t main);
// The decoded key of a revision entry.
struct RevisionEntryId {
  Revision revision;
  bool tombstone = false;
};
// Parses a result of RevisionEntryKey(). Returns nullopt if the key is malformed.
std::optional<RevisionEntryId> ParseRevisionEntryKey(std::string_view entry_key);

// The decoded form of the backend entry that describes one put or delete. It has everything that is
// needed to build the key index and to compute HashKV, so neither has to read the value log.
struct RevisionEntry {
  std::string_view user_key;
  KeyVersion version;
  uint32_t record_crc = 0;
};
// Decodes a revision entry. The result's user_key points into `value`. Returns DataLoss if the
// entry is malformed.
StatusOr<RevisionEntry> DecodeRevisionEntry(std::string_view entry_key, std::string_view value);
// Returns the value log record that a revision entry refers to, or nullopt if `value` is malformed.
std::optional<backend::RecordRef> RecordOfRevisionEntry(std::string_view value);
// Returns the leading part of a revision entry's value, which holds the checksum and length of the
// key-value, and the user key. This part is identical on all members. The rest includes the value
// log address, which can differ between members.
std::string_view CommonPartOfRevisionEntry(std::string_view value);

// Adds one version of a key to the batch: the encoded key-value `record` for the value log, and the
// revision entry that refers to it. Returns the CRC-32C of `record`.
// REQUIRES: `version` has the revision, address and size of `record`. version.short_crc is ignored.
uint32_t AddRecord(backend::WriteBatch& batch,
                   std::string_view user_key,
                   const KeyVersion& version,
                   Buffer record);
// Adds an encoded key-value `record` and its revision entry to the batch, for callers that fill a
// backend without a Store. `fields` is the decoded form of `record`. `*address` is the value log
// address for the record: initialize it to Backend::records_end(), and each call advances it. Calls
// must be in revision order.
void AddRecord(backend::WriteBatch& batch,
               uint64_t* address,
               Revision revision,
               bool tombstone,
               const Record& fields,
               std::string_view record);

// Returns the backend key of the removal entry with the given sequence number. A removal entry
// lists the versions that one compaction step deleted.
std::string RemovalEntryKey(uint64_t number);
// States that compaction deleted all versions of `user_key` up to and including the revision
// `newest`. The value of a removal entry is a list of Removals.
struct Removal {
  std::string_view user_key;
  Revision newest;
};
// Encodes `removal` and appends it to `*entry`, the value of a removal entry.
void AppendRemoval(std::string* entry, const Removal& removal);
// Decodes the first Removal of `*entry` and advances past it. Returns nullopt if it is malformed.
std::optional<Removal> ConsumeRemoval(std::string_view* entry);

}  // namespace mainstay::mvcc
