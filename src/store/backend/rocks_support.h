// Helpers of the RocksDB backend (rocks_backend.cc): conversions from RocksDB's types, the encoding
// of the applied position, and the checks that run before the database is opened for writing.
//
// Threads     The functions keep no state, and any thread may call them.
#pragma once

#include <rocksdb/env.h>
#include <rocksdb/options.h>
#include <rocksdb/slice.h>
#include <rocksdb/status.h>

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>

#include "store/backend/backend.h"

namespace mainstay::backend {

inline rocksdb::Slice ToSlice(std::string_view s) {
  return {s.data(), s.size()};
}
inline std::string_view FromSlice(const rocksdb::Slice& s) {
  return {s.data(), s.size()};
}

// Converts a RocksDB status. Corruption becomes DataLoss, a full disk ResourceExhausted, and any
// other error Internal. `what` names the operation in the error message.
Status Convert(const rocksdb::Status& s, std::string_view what);

// Like Convert(), for the status of a write or a flush. Corruption and transient disk errors become
// RestartNeeded, which makes the member reopen its store.
//
// During a write, corruption means that RocksDB could not read back a table file that it had just
// written. No data is lost, because that file is not yet part of the store. But RocksDB rejects all
// writes until the store is reopened.
Status ConvertWrite(const rocksdb::Status& s, std::string_view what);

// The RocksDB key that holds the StoredPosition. It cannot collide with the keys of etcd's buckets,
// which also start with 's' but are longer.
inline constexpr std::string_view kAppliedPositionKey = "s";

// The value that is written under kAppliedPositionKey as part of every batch.
struct StoredPosition {
  AppliedPosition applied;
  uint64_t records_end = 0;  // End address of the value log after this batch.
  uint64_t store_id = 0;  // The random ID that the store received at its creation.
};

// Byte offsets in an encoded StoredPosition. The encoding is a sequence of big-endian 64-bit
// values: the Raft index, the term, the AppliedMetadata, records_end and store_id. The obsolete
// data formats 1 and 2 ended the sequence after the term or after the metadata.
inline constexpr size_t kMetadataOffset = 16;
inline constexpr size_t kRecordsEndOffset = kMetadataOffset + 8 * std::tuple_size_v<AppliedMetadata>;
using PositionBytes = std::array<char, kRecordsEndOffset + 16>;

// Returns the on-disk encoding of `position`.
PositionBytes EncodePosition(const StoredPosition& position);
// Decodes a stored position. Fields that an older data format lacks are 0. Returns DataLoss if
// the value has an unknown length.
StatusOr<StoredPosition> DecodePosition(std::string_view found);

// Writes `index`, the Raft index up to which the store is flushed, to the file "flushed" in `dir`.
// KnownFlushedIndex() reads that file. The file is not synced, so after a crash it may hold an
// older index.
Status WriteFlushedIndex(const std::string& dir, Index index);

// Returns DataLoss if `dir` has data files but lacks RocksDB's CURRENT file. Without this check,
// RocksDB would create a new, empty database in `dir` and delete the existing table files.
Status CheckTablesAreListed(const std::string& dir);

// Checks that RocksDB still has all data that was once flushed. Opens the database read-only, and
// returns DataLoss if its applied index is below the index in the file "flushed".
//
// This catches a RocksDB MANIFEST file that has lost its tail. RocksDB would mistake the loss for a
// crash. Opening the store for writing would then delete the unlisted table files, along with their
// value log records.
Status CheckNoFlushIsLost(const rocksdb::Options& options, const std::string& dir);

// Returns a logger that forwards RocksDB's warnings and errors to the server log. RocksDB's default
// logger is not used, because it writes to its own file and aborts the process when the disk is
// full.
std::shared_ptr<rocksdb::Logger> NewRocksDbLogger();

}  // namespace mainstay::backend
