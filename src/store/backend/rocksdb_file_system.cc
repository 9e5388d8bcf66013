#include "store/backend/rocksdb_file_system.h"

#include <rocksdb/env.h>
#include <rocksdb/file_system.h>

#include <algorithm>
#include <bit>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "store/backend/rocks_support.h"
#include "store/backend/value_log_segment.h"

namespace mainstay::backend {
namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

template <class Call>
IOStatus RetryIo(DiskRetry& retry, const Call& call) {
  IOStatus result;
  retry
      .Run([&] {
        result = call();
        return Convert(result, "read");
      })
      .IgnoreError();  // `result` already holds the error.
  return result;
}

// A file that RocksDB writes. File::WriteAt() starts the write-back in small steps, so that a sync
// of the WAL never waits for a whole table.
class WrittenFile : public rocksdb::FSWritableFile {
 public:
  WrittenFile(FileSystem& files, std::unique_ptr<File> file, Histogram* sync_seconds)
      : files_(files), file_(std::move(file)), sync_seconds_(sync_seconds) {}
  using FSWritableFile::Append;
  IOStatus Append(const rocksdb::Slice& data, const IOOptions&, IODebugContext*) override {
    // A compaction can be repeated later, so it must leave the last space to flushes and the WAL.
    if (GetIOPriority() == rocksdb::Env::IO_LOW &&
        !CheckFreeSpace(files_, file_->path(), data.size(), /*reserve=*/2 << 20).ok()) {
      return IOStatus::NoSpace("postponed a compaction");
    }
    const Status written = file_->WriteAt(size_, FromSlice(data));
    size_ += written.ok() ? data.size() : 0;
    return ToIoStatus(written);
  }
  IOStatus Sync(const IOOptions&, IODebugContext*) override {
    const auto began = std::chrono::steady_clock::now();
    const Status synced = file_->DataSync();
    if (sync_seconds_ != nullptr) {
      sync_seconds_->Observe(Seconds(std::chrono::steady_clock::now() - began));
    }
    return ToIoStatus(synced);
  }
  IOStatus Flush(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
  IOStatus Close(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
  uint64_t GetFileSize(const IOOptions&, IODebugContext*) override { return size_; }

 private:
  FileSystem& files_;
  const std::unique_ptr<File> file_;
  Histogram* const sync_seconds_;
  uint64_t size_ = 0;
};

class TableFile : public rocksdb::FSRandomAccessFileOwnerWrapper {
 public:
  TableFile(std::unique_ptr<rocksdb::FSRandomAccessFile> file, DiskRetry& retry)
      : FSRandomAccessFileOwnerWrapper(std::move(file)), retry_(retry) {}
  IOStatus Read(uint64_t offset,
                size_t length,
                const IOOptions& options,
                rocksdb::Slice* result,
                char* scratch,
                IODebugContext* debug) const override {
    return RetryIo(retry_,
                   [&] { return target()->Read(offset, length, options, result, scratch, debug); });
  }

 private:
  DiskRetry& retry_;
};

// A sequential file that repeats each read until two consecutive reads return the same bytes. This
// protects against one faulty read of RocksDB's MANIFEST, the list of table files. After a short or
// zero-filled read, RocksDB would assume that the list ends there. It would then delete the
// remaining table files as unused.
class TwiceReadFile : public rocksdb::FSSequentialFile {
 public:
  explicit TwiceReadFile(std::unique_ptr<File> file) : file_(std::move(file)) {}
  IOStatus Read(size_t length,
                const IOOptions&,
                rocksdb::Slice* result,
                char* scratch,
                IODebugContext*) override {
    std::string bytes;
    const Status read = ReadUntilRepeated(length, &bytes);
    if (read.ok()) {
      std::copy(bytes.begin(), bytes.end(), scratch);
      *result = {scratch, bytes.size()};
      offset_ += bytes.size();
    }
    return ToIoStatus(read);
  }
  IOStatus Skip(uint64_t length) override {
    offset_ += length;
    return IOStatus::OK();
  }

 private:
  Status ReadUntilRepeated(size_t length, std::string* out) const {
    constexpr int kReadsMax = 5;
    std::string before;
    for (int reads = 1; reads <= kReadsMax; ++reads, before.swap(*out)) {
      MS_RETURN_IF_ERROR(file_->ReadAt(offset_, length, out));
      if (reads > 1 && *out == before) {
        return absl::OkStatus();
      }
    }
    return Internal("each read of " + file_->path() + " returns different bytes");
  }

  const std::unique_ptr<File> file_;
  uint64_t offset_ = 0;
};

// RocksDB's MANIFEST consists of blocks, and no record crosses the end of a block. A record starts
// with a masked CRC-32C (4 bytes), the length of its payload (2 bytes) and its type (1 byte).
constexpr size_t kManifestBlockBytes = 32 << 10;
constexpr size_t kManifestHeaderBytes = 7;
constexpr size_t kDiskSectorBytes = 512;

// Returns true if `record`, which includes its header, matches its checksum.
bool IsIntactManifestRecord(std::string_view record) {
  constexpr uint32_t kMaskDelta = 0xa282ead8;
  const uint32_t crc = Crc32c(record.substr(kManifestHeaderBytes - 1));
  return LoadLE<uint32_t>(record.data()) == std::rotr(crc, 15) + kMaskDelta;
}

// Returns the offset of the first bad record in a MANIFEST block, if that record looks torn. A torn
// record has a sector that never reached the disk, and that therefore reads as zeros. Returns
// nullopt if the block is intact or is damaged in another way.
std::optional<size_t> FindTornRecord(std::string_view block) {
  const auto is_unwritten_from = [block](size_t from) {
    return block.substr(from, kDiskSectorBytes - from % kDiskSectorBytes).find_first_not_of('\0') ==
           std::string_view::npos;
  };
  for (size_t at = 0, end = 0; at + kManifestHeaderBytes <= block.size(); at = end) {
    end =
        std::min(block.size(), at + kManifestHeaderBytes + LoadLE<uint16_t>(block.data() + at + 4));
    if (IsIntactManifestRecord(block.substr(at, end - at))) {
      continue;
    }
    for (size_t from = at; from < end; from += kDiskSectorBytes - from % kDiskSectorBytes) {
      if (is_unwritten_from(from)) {
        return at;
      }
    }
    break;
  }
  return std::nullopt;
}

// Reads a MANIFEST up to its first torn record. A power cut during an append can extend the file
// without writing all new sectors. RocksDB tolerates a record that is cut short, but reports a
// record with a hole as corruption.
//
// A synced record whose sector was zeroed later looks the same. The MANIFEST then appears to be
// truncated, which CheckNoFlushIsLost() detects before RocksDB deletes any table file.
class ManifestFile : public rocksdb::FSSequentialFileOwnerWrapper {
 public:
  using FSSequentialFileOwnerWrapper::FSSequentialFileOwnerWrapper;
  IOStatus Read(size_t length,
                const IOOptions& options,
                rocksdb::Slice* result,
                char* scratch,
                IODebugContext* debug) override {
    // RocksDB reads one block at a time, and takes a short read as the end of the file.
    IOStatus read = target()->Read(length, options, result, scratch, debug);
    if (const auto torn = read.ok() && length == kManifestBlockBytes
                              ? FindTornRecord(FromSlice(*result))
                              : std::nullopt) {
      MS_LOG(kWarn, "ignoring a partly written record in RocksDB's MANIFEST");
      *result = {result->data(), *torn};
    }
    return read;
  }
};

// Returns true if RocksDB may delete or truncate the file at `path`. The value log shares RocksDB's
// directory, but its segments are not RocksDB's files. CURRENT is only ever replaced by a rename,
// because the store is lost without that file.
bool IsDisposableByRocksDb(std::string_view path) {
  const std::string_view name = path.substr(path.rfind('/') + 1);
  return name != "CURRENT" && !ValueLogSegment::ParseName(name);
}

class RocksDbFileSystem : public rocksdb::FileSystemWrapper {
 public:
  RocksDbFileSystem(const RocksEnvironment& environment, std::function<Status()> sync_values)
      : FileSystemWrapper(environment.rocksdb_files),
        files_(environment.files),
        retry_(environment.retry),
        sync_seconds_(environment.commit_seconds),
        sync_values_(std::move(sync_values)) {}
  const char* Name() const override { return "EngineFiles"; }

  // Creates a file for RocksDB. Before creating a table file, syncs the value log, and fails if
  // that sync fails. Writing a table file makes RocksDB entries durable, and the value log records
  // that they point to must be durable first.
  IOStatus NewWritableFile(const std::string& path,
                           const rocksdb::FileOptions&,
                           std::unique_ptr<rocksdb::FSWritableFile>* out,
                           IODebugContext*) override {
    // RocksDB truncates an existing file of this name.
    MS_CHECK_MSG(IsDisposableByRocksDb(path), path);
    bool refers_to_values = path.ends_with(".sst");
    MS_PLANT(kSkipValueSync, refers_to_values = false);
    if (refers_to_values) {
      if (const Status synced = sync_values_(); !synced.ok()) {
        return ToIoStatus(synced);
      }
    }
    return ToIoStatus([&] {
      MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file, files_.Open(path, OpenMode::kCreateOrOpen));
      MS_ASSIGN_OR_RETURN(const uint64_t old_size, file->Size());
      if (old_size > 0) {
        MS_RETURN_IF_ERROR(file->Truncate(0));
      }
      *out = std::make_unique<WrittenFile>(files_, std::move(file), sync_seconds_);
      return absl::OkStatus();
    }());
  }
  // RocksDB reopens a file only to free preallocated space, of which a WrittenFile has none.
  IOStatus ReopenWritableFile(const std::string&,
                              const rocksdb::FileOptions&,
                              std::unique_ptr<rocksdb::FSWritableFile>*,
                              IODebugContext*) override {
    return IOStatus::NotSupported("ReopenWritableFile");
  }
  IOStatus NewRandomAccessFile(const std::string& path,
                               const rocksdb::FileOptions& options,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* out,
                               IODebugContext* debug) override {
    IOStatus opened =
        RetryIo(retry_, [&] { return target()->NewRandomAccessFile(path, options, out, debug); });
    if (opened.ok()) {
      *out = std::make_unique<TableFile>(std::move(*out), retry_);
    }
    return opened;
  }
  IOStatus NewSequentialFile(const std::string& path,
                             const rocksdb::FileOptions&,
                             std::unique_ptr<rocksdb::FSSequentialFile>* out,
                             IODebugContext*) override {
    StatusOr<std::unique_ptr<File>> file = files_.Open(path, OpenMode::kRead);
    if (!file.ok()) {
      return ToIoStatus(file.status());
    }
    *out = std::make_unique<TwiceReadFile>(*std::move(file));
    if (path.substr(path.rfind('/') + 1).starts_with("MANIFEST-")) {
      *out = std::make_unique<ManifestFile>(std::move(*out));
    }
    return IOStatus::OK();
  }
  IOStatus FileExists(const std::string& path, const IOOptions&, IODebugContext*) override {
    const StatusOr<bool> exists = CheckExists(files_, path);
    return exists.ok() && !*exists ? IOStatus::NotFound() : ToIoStatus(exists.status());
  }
  IOStatus GetFileSize(const std::string& path,
                       const IOOptions& options,
                       uint64_t* size,
                       IODebugContext* debug) override {
    return RetryIo(retry_, [&] { return target()->GetFileSize(path, options, size, debug); });
  }
  IOStatus GetChildren(const std::string& dir,
                       const IOOptions& options,
                       std::vector<std::string>* names,
                       IODebugContext* debug) override {
    return RetryIo(retry_, [&] { return target()->GetChildren(dir, options, names, debug); });
  }
  IOStatus DeleteFile(const std::string& path, const IOOptions&, IODebugContext*) override {
    MS_CHECK_MSG(IsDisposableByRocksDb(path), path);
    return ToIoStatus(files_.Remove(path));
  }

 private:
  mainstay::FileSystem& files_;
  DiskRetry& retry_;
  Histogram* const sync_seconds_;
  const std::function<Status()> sync_values_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> NewRocksDbFileSystem(const RocksEnvironment& environment,
                                                          std::function<Status()> sync_values) {
  return std::make_shared<RocksDbFileSystem>(environment, std::move(sync_values));
}

const RocksEnvironment& SystemRocksEnvironment() {
  static const RocksEnvironment& environment =
      *new RocksEnvironment{DataFileSystem(), rocksdb::FileSystem::Default(), SystemDiskRetry(),
                            rocksdb::NewCompositeEnv};
  return environment;
}

}  // namespace mainstay::backend
