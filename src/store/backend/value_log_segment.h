// ValueLogSegment: the records of one stretch of addresses. A plain file holds all of them, each at its
// address less the file's first. A packed file holds some, and a table that says where.
//
// Threads  Append(), Sync(): one at a time. What is const: any, for records that were appended.
// Errors   DataLoss if a read returns other bytes than were written. Internal if it fails.
// Limits   Less than 4 GiB. A packed file's table is in memory: 12 bytes for each extent.
// Sources  docs/on-disk-format.md, "Record files".
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/env/file_system.h"
#include "store/backend/backend.h"

namespace mainstay::backend {

// The addresses [begin, end).
struct Extent {
  uint64_t begin = 0, end = 0;
  uint64_t bytes() const { return end - begin; }
};

// Is told the size of each piece of long work that is done. It may sleep; an error ends the work.
using Pacer = std::function<Status(size_t bytes)>;

struct ValueLogDir {
  FileSystem& files;
  std::string path;
  uint64_t store_id = 0;  // is part of every checksum, so another store's file fails them
};

class ValueLogSegment {
 public:
  // What a name stands for; `end` is 0 for a plain file. Nullopt: it is not a record file's.
  static std::optional<Extent> ParseName(std::string_view name);
  static constexpr char kUnfinishedName[] = "packing.tmp";

  // Does not touch the disk. `dir` outlives this.
  ValueLogSegment(const ValueLogDir& dir, Extent named);
  // Opens a file that exists, and returns where its addresses end. `applied`: the index that the
  // store is at. A packed file is refused if it was made for a later state.
  StatusOr<uint64_t> Open(Index applied);
  // Of a plain file: drops the records from `address` on.
  Status CutAt(uint64_t address);
  // Of a plain file, which the first call creates. `scratch` is for reuse.
  Status Append(std::span<const NewRecord* const> records, std::string* scratch);
  Status Sync() { return file_->DataSync(); }
  // Makes this packed file of the `live` extents of `sources`; each lies in one of them. It replaces
  // a file of the same name, and is durable once the directory is synced. `flushed`: an index from
  // which on the store refers to no other record of the sources.
  Status WriteCompacted(std::span<const std::shared_ptr<ValueLogSegment>> sources,
              std::span<const Extent> live,
              Index flushed,
              const Pacer& pacer);

  uint64_t begin() const { return named_.begin; }
  bool compacted() const { return named_.end != 0; }
  const std::string& path() const { return path_; }
  // The bytes of records and heads, if the file's addresses go up to `end`.
  uint64_t BytesUpTo(uint64_t end) const { return compacted() ? offsets_.back() : end - begin(); }
  // Nullopt if some of these addresses were left out.
  std::optional<uint64_t> OffsetOf(Extent extent) const;
  const File& file() const { return *file_; }
  Status ReadExactly(uint64_t offset, size_t length, std::string* out) const;
  // `stored`: the head and the record, as they were read.
  Status Verify(RecordRef ref, const char* stored) const;

 private:
  // Reads all records of this packed file, and returns DataLoss if one does not match its checksum.
  Status VerifyCompacted(const Pacer& pacer) const;
  uint32_t Salt(uint64_t address) const;
  Status Damaged(std::string_view how) const;
  Status LoadTable(uint64_t file_bytes, Index applied);
  std::string EncodeTable(Index flushed) const;
  Status Copy(std::span<const std::shared_ptr<ValueLogSegment>> sources,
              std::span<const Extent> live,
              File& to,
              const Pacer& pacer);

  const ValueLogDir& dir_;
  const Extent named_;
  const std::string path_;
  std::unique_ptr<File> file_;
  // Extent i of a packed file begins at addresses_[i] and lies in [offsets_[i], offsets_[i + 1]).
  std::vector<uint64_t> addresses_;
  std::vector<uint32_t> offsets_{0};
};

}  // namespace mainstay::backend
