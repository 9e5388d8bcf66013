// The store's rows in the backend (docs/on-disk-format.md):
//   'r' + main + '_' + sub + ['t'] (etcd's 17 or 18 bytes) -> RevisionRow, which names a record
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
inline constexpr std::string_view kRevisionRows = "r", kRevisionRowsEnd = "s";
inline constexpr std::string_view kRemovalRows = "x", kRemovalRowsEnd = "y";

// Without the space byte: what etcd's `key` bucket has as key.
std::string RevisionKey(Revision revision, bool tombstone);
std::string RevisionRowKey(Revision revision, bool tombstone);
// First row at or after `main`.
std::string RevisionRowLower(int64_t main);
struct RevisionRowId {
  Revision revision;
  bool tombstone = false;
};
// Of a row key with the space byte.
std::optional<RevisionRowId> ParseRevisionRowKey(std::string_view row_key);

// All that the index and the hashes need of a record.
struct RevisionRow {
  std::string_view user_key;
  KeyVersion version;
  uint32_t record_crc = 0;
};
// Errors: DataLoss.
StatusOr<RevisionRow> DecodeRevisionRow(std::string_view row_key, std::string_view value);
std::optional<backend::RecordRef> RecordOfRevisionRow(std::string_view value);
// The part of a row's value that is the same on all members: checksum, length and key.
std::string_view CommonPartOfRevisionRow(std::string_view value);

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

std::string RemovalRowKey(uint64_t number);
// A key lost its versions up to and including this one. A removal row is a list of these.
struct Removal {
  std::string_view user_key;
  Revision newest;
};
void AppendRemoval(std::string* row, const Removal& removal);
std::optional<Removal> ConsumeRemoval(std::string_view* row);

}  // namespace mainstay::mvcc
