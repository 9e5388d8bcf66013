// Helpers of the RocksDB backend (rocks_backend.cc): conversions from RocksDB's types, the encoding
// of the applied position, and the checks that run before the database is opened for writing.
//
// Threads     The functions keep no state, and any thread may call them.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/io_status.h>
#include <rocksdb/options.h>
#include <rocksdb/slice.h>
#include <rocksdb/status.h>
#include <rocksdb/version.h>

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>

#include "store/backend/backend.h"

namespace mainstay::backend {

// The type through which RocksDB returns an opened database. The caller owns the database.
using OpenedDb =
    std::conditional_t<ROCKSDB_MAJOR >= 10, std::unique_ptr<rocksdb::DB>, rocksdb::DB*>;

inline rocksdb::Slice ToSlice(std::string_view s) {
  return {s.data(), s.size()};
}
inline std::string_view FromSlice(const rocksdb::Slice& s) {
  return {s.data(), s.size()};
}

// Converts a RocksDB status. Corruption becomes DataLoss, a full disk ResourceExhausted, and any
// other error Internal. `what` names the operation in the error message. A failed system call
// gets the same cause as from ErrnoStatus().
Status Convert(const rocksdb::Status& s, std::string_view what);

// Converts the status of a file operation for RocksDB. A missing path and a full disk keep their
// meaning, and any other error becomes an I/O error. Convert() can restore the cause as long as
// nothing was appended to the message of ErrnoStatus().
rocksdb::IOStatus ToIoStatus(const Status& status);

// Like Convert(), for the status of a write or a flush. Corruption and transient disk errors become
// RestartNeeded, which makes the member reopen its store.
//
// During a write, corruption means that RocksDB could not read back a table file that it had just
// written. No data is lost, because that file is not yet part of the store. But RocksDB rejects all
// writes until the store is reopened.
Status ConvertWrite(const rocksdb::Status& s, std::string_view what);

// The RocksDB key that holds the applied Raft index and the other fields of StoredPosition. The
// keys of etcd's buckets also start with 's', but they are longer, so they cannot collide with this
// key.
inline constexpr std::string_view kAppliedPositionKey = "s";

// Records how far the store has advanced in the Raft log and in the value log. Every batch writes
// this struct to RocksDB, under kAppliedPositionKey.
struct StoredPosition {
  AppliedPosition applied;
  uint64_t records_end = 0;  // End address of the value log after this batch.
  uint64_t store_id = 0;     // See Backend::id().
};

// Byte offsets in an encoded StoredPosition. The encoding is a sequence of big-endian 64-bit
// values: the Raft index, the term, the AppliedMetadata, records_end and store_id. Early
// development builds wrote a shorter sequence, which ended after the term or after the metadata.
inline constexpr size_t kMetadataOffset = 16;
inline constexpr size_t kRecordsEndOffset =
    kMetadataOffset + 8 * std::tuple_size_v<AppliedMetadata>;
using PositionBytes = std::array<char, kRecordsEndOffset + 16>;

// Returns the on-disk encoding of `position`.
PositionBytes EncodePosition(const StoredPosition& position);
// Decodes a result of EncodePosition(). Older data formats stored fewer fields, and the missing
// fields are set to 0. Returns DataLoss if `found` has an unexpected length.
StatusOr<StoredPosition> DecodePosition(std::string_view found);

// Returns the position that is stored in the table files of `db`, and ignores unflushed writes.
// Returns a position of all zeros if nothing has been flushed yet. Fails if the read fails.
StatusOr<StoredPosition> ReadDurablePosition(rocksdb::DB& db);

// Writes `index`, the Raft index up to which the store is flushed, to the file "flushed" in `dir`.
// KnownFlushedIndex() reads that file. The file is not synced, so after a crash it may hold an
// older index.
Status WriteFlushedIndex(FileSystem& files, const std::string& dir, Index index);

// Returns DataLoss if `dir` has data files but lacks RocksDB's CURRENT file. Without this check,
// RocksDB would create a new, empty database in `dir` and delete the existing table files.
Status CheckTablesAreListed(FileSystem& files, const std::string& dir);

// Returns DataLoss if RocksDB has lost data that it had already flushed. The check opens the
// database read-only. It then compares the applied Raft index with the index that
// WriteFlushedIndex() saved after the last flush.
//
// Such a loss occurs if RocksDB's MANIFEST file is truncated. Call this before opening the database
// for writing, which would delete all table files that the MANIFEST no longer lists.
Status CheckNoFlushIsLost(FileSystem& files,
                          const rocksdb::Options& options,
                          const std::string& dir);

// Returns a logger that forwards RocksDB's warnings and errors to the server log. RocksDB's default
// logger is not used, because it writes to its own file and aborts the process when the disk is
// full.
std::shared_ptr<rocksdb::Logger> NewRocksDbLogger();

}  // namespace mainstay::backend
