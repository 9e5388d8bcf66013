// The store's rows in the backend (docs/on-disk-format.md):
//   'r' + main + '_' + sub + ['t'] (etcd's 17 or 18 bytes) -> RevisionEntry, which names a record
//   'x' + number -> what one step of a compaction removed, for the saved index
//   'i' -> the IDs of the last two index checkpoints that this store wrote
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

// The spaces of the rows, each with the key behind its last row.
inline constexpr std::string_view kRevisionEntries = "r", kRevisionEntriesEnd = "s";
inline constexpr std::string_view kRemovalEntries = "x", kRemovalEntriesEnd = "y";

// Without the space byte: what etcd's `key` bucket has as key.
std::string RevisionKey(Revision revision, bool tombstone);
std::string RevisionEntryKey(Revision revision, bool tombstone);
// First row at or after `main`.
std::string RevisionEntryLowerBound(int64_t main);
struct RevisionEntryId {
  Revision revision;
  bool tombstone = false;
};
// Of a row key with the space byte.
std::optional<RevisionEntryId> ParseRevisionEntryKey(std::string_view entry_key);

// All that the index and the hashes need of a record.
struct RevisionEntry {
  std::string_view user_key;
  KeyVersion version;
  uint32_t record_crc = 0;
};
// Errors: DataLoss.
StatusOr<RevisionEntry> DecodeRevisionEntry(std::string_view entry_key, std::string_view value);
std::optional<backend::RecordRef> RecordOfRevisionEntry(std::string_view value);
// The part of a row's value that is the same on all members: checksum, length and key.
std::string_view CommonPartOfRevisionEntry(std::string_view value);

// Adds a record and its row, and returns the record's CRC-32C.
// REQUIRES: `version` describes the record. Its short_crc is not used.
uint32_t AddRecord(backend::WriteBatch& batch,
                   std::string_view user_key,
                   const KeyVersion& version,
                   Buffer record);
// The same for one who fills a backend without a Store, in the order of revisions. `*address` begins
// as the backend's records_end() and is moved on. `fields` are those of `record`.
void AddRecord(backend::WriteBatch& batch,
               uint64_t* address,
               Revision revision,
               bool tombstone,
               const Record& fields,
               std::string_view record);

std::string RemovalEntryKey(uint64_t number);
// A key lost its versions up to and including this one. A removal row is a list of these.
struct Removal {
  std::string_view user_key;
  Revision newest;
};
void AppendRemoval(std::string* entry, const Removal& removal);
std::optional<Removal> ConsumeRemoval(std::string_view* entry);

}  // namespace mainstay::mvcc
