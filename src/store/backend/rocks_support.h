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
// RestartNeeded. A flush reads its new table file back, and RocksDB rejects further writes if that
// fails. The bad file is not yet part of the store, so reopening the store resolves the error.
Status ConvertWrite(const rocksdb::Status& s, std::string_view what);

// The key under which the StoredPosition is stored. It sorts before the keys of all buckets.
inline constexpr std::string_view kAppliedPositionKey = "s";

// The value that is written under kAppliedPositionKey as part of every batch.
struct StoredPosition {
  AppliedPosition applied;
  uint64_t records_end = 0;  // End address of the value log after this batch.
  uint64_t store_id = 0;     // See Backend::id().
};

// An encoded StoredPosition is a sequence of big-endian 64-bit values: the index, the term, the
// metadata, records_end and store_id. In data formats 1 and 2, it ends after the term or after the
// metadata.
inline constexpr size_t kMetadataOffset = 16;
inline constexpr size_t kRecordsEndOffset = kMetadataOffset + 8 * std::tuple_size_v<AppliedMetadata>;
using PositionBytes = std::array<char, kRecordsEndOffset + 16>;

// Returns the on-disk encoding of `position`.
PositionBytes EncodePosition(const StoredPosition& position);
// Decodes a stored position. Fields that an older data format lacks are 0. Returns DataLoss if
// the value has an unknown length.
StatusOr<StoredPosition> DecodePosition(std::string_view found);

// Records the index of the last flush in the file "flushed" in `dir`. The file is not synced, so
// after a crash it may hold an older index. KnownFlushedIndex() reads it.
Status WriteFlushedIndex(const std::string& dir, Index index);

// Returns DataLoss if `dir` has data files but lacks RocksDB's CURRENT file. RocksDB would create a
// new database there and delete the table files of the old one.
Status CheckTablesAreListed(const std::string& dir);

// Opens the database read-only, and returns DataLoss if it is behind the index in the "flushed"
// file. That happens when MANIFEST has lost its tail, which RocksDB mistakes for a crash. Opening
// such a database for writing would delete the newer table files, and then their records.
Status CheckNoFlushIsLost(const rocksdb::Options& options, const std::string& dir);

// Returns a logger that forwards RocksDB's warnings and errors to the server log. It replaces
// RocksDB's own log file, which crashes the process with an assertion when the disk is full.
std::shared_ptr<rocksdb::Logger> NewRocksDbLogger();

}  // namespace mainstay::backend
