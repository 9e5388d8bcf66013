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

// The backend key ranges [begin, end) of the revision entries and of the removal entries.
inline constexpr std::string_view kRevisionEntries = "r", kRevisionEntriesEnd = "s";
inline constexpr std::string_view kRemovalEntries = "x", kRemovalEntriesEnd = "y";

// Returns the key that etcd uses for a revision in its "key" bucket. It has 17 bytes, or 18 for a
// tombstone.
std::string RevisionKey(Revision revision, bool tombstone);
// Returns the backend key of a revision entry, which is 'r' followed by RevisionKey().
std::string RevisionEntryKey(Revision revision, bool tombstone);
// Returns a backend key to seek to for the first revision entry at or after revision `main`.
std::string RevisionEntryLowerBound(int64_t main);
// The decoded key of a revision entry.
struct RevisionEntryId {
  Revision revision;
  bool tombstone = false;
};
// Parses a result of RevisionEntryKey(). Returns nullopt if the key is malformed.
std::optional<RevisionEntryId> ParseRevisionEntryKey(std::string_view entry_key);

// A decoded revision entry. It has everything that the key index and the hashes need, so neither
// has to read the value log.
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
// Returns the prefix of a revision entry's value that is identical on all members: the checksum and
// length of the key-value, and the user key.
std::string_view CommonPartOfRevisionEntry(std::string_view value);

// Adds an encoded key-value and its revision entry to the batch. Returns the key-value's CRC-32C.
// REQUIRES: `version` describes `record`. Its short_crc is ignored.
uint32_t AddRecord(backend::WriteBatch& batch,
                   std::string_view user_key,
                   const KeyVersion& version,
                   Buffer record);
// Like the function above, for callers that fill a backend without a Store. Call it in revision
// order. `*address` starts at Backend::records_end(), and each call advances it. `fields` is the
// decoded form of `record`.
void AddRecord(backend::WriteBatch& batch,
               uint64_t* address,
               Revision revision,
               bool tombstone,
               const Record& fields,
               std::string_view record);

// Returns the backend key of the removal entry with the given sequence number.
std::string RemovalEntryKey(uint64_t number);
// Records that compaction deleted the versions of `user_key` up to and including `newest`. The
// value of a removal entry is a list of these.
struct Removal {
  std::string_view user_key;
  Revision newest;
};
// Appends `removal` to the value of a removal entry.
void AppendRemoval(std::string* entry, const Removal& removal);
// Decodes the first Removal of `*entry` and advances past it. Returns nullopt if it is malformed.
std::optional<Removal> ConsumeRemoval(std::string_view* entry);

}  // namespace mainstay::mvcc
