#include "store/backend/rocksdb_file_system.h"

#include <rocksdb/file_system.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/env/disk_errors.h"

namespace mainstay::backend {
namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

IOStatus ToIoStatus(const Status& status) {
  const std::string text(Message(status));
  return status.ok()                         ? IOStatus::OK()
         : absl::IsNotFound(status)          ? IOStatus::PathNotFound(text)
         : absl::IsResourceExhausted(status) ? IOStatus::NoSpace(text)
                                             : IOStatus::IOError(text);
}

template <class Call>
IOStatus RetryIo(const Call& call) {
  IOStatus result;
  SystemDiskRetry()
      .Run([&] {
        result = call();
        return result.ok() ? Status() : Internal(result.ToString());
      })
      .IgnoreError();  // `result` already holds the error.
  return result;
}

class TableFile : public rocksdb::FSRandomAccessFileOwnerWrapper {
 public:
  using FSRandomAccessFileOwnerWrapper::FSRandomAccessFileOwnerWrapper;
  IOStatus Read(uint64_t offset,
                size_t length,
                const IOOptions& options,
                rocksdb::Slice* result,
                char* scratch,
                IODebugContext* debug) const override {
    return RetryIo([&] { return target()->Read(offset, length, options, result, scratch, debug); });
  }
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

class RocksDbFileSystem : public rocksdb::FileSystemWrapper {
 public:
  explicit RocksDbFileSystem(std::function<Status()> sync_values)
      : FileSystemWrapper(rocksdb::FileSystem::Default()), sync_values_(std::move(sync_values)) {}
  const char* Name() const override { return "EngineFiles"; }

  // Creates a file for RocksDB. Before creating a table file, syncs the value log, and fails if
  // that sync fails. Writing a table file makes RocksDB entries durable, and the value log records
  // that they point to must be durable first.
  IOStatus NewWritableFile(const std::string& path,
                           const rocksdb::FileOptions& options,
                           std::unique_ptr<rocksdb::FSWritableFile>* out,
                           IODebugContext* debug) override {
    if (const Status synced = path.ends_with(".sst") ? sync_values_() : Status(); !synced.ok()) {
      return ToIoStatus(synced);
    }
    return RetryIo([&] { return target()->NewWritableFile(path, options, out, debug); });
  }
  IOStatus NewRandomAccessFile(const std::string& path,
                               const rocksdb::FileOptions& options,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* out,
                               IODebugContext* debug) override {
    IOStatus opened =
        RetryIo([&] { return target()->NewRandomAccessFile(path, options, out, debug); });
    if (opened.ok()) {
      *out = std::make_unique<TableFile>(std::move(*out));
    }
    return opened;
  }
  IOStatus NewSequentialFile(const std::string& path,
                             const rocksdb::FileOptions&,
                             std::unique_ptr<rocksdb::FSSequentialFile>* out,
                             IODebugContext*) override {
    StatusOr<std::unique_ptr<File>> file = DataFileSystem().Open(path, OpenMode::kRead);
    if (!file.ok()) {
      return ToIoStatus(file.status());
    }
    *out = std::make_unique<TwiceReadFile>(*std::move(file));
    return IOStatus::OK();
  }
  IOStatus FileExists(const std::string& path, const IOOptions&, IODebugContext*) override {
    const StatusOr<bool> exists = CheckExists(DataFileSystem(), path);
    return exists.ok() && !*exists ? IOStatus::NotFound() : ToIoStatus(exists.status());
  }
  IOStatus GetFileSize(const std::string& path,
                       const IOOptions& options,
                       uint64_t* size,
                       IODebugContext* debug) override {
    return RetryIo([&] { return target()->GetFileSize(path, options, size, debug); });
  }
  IOStatus GetChildren(const std::string& dir,
                       const IOOptions& options,
                       std::vector<std::string>* names,
                       IODebugContext* debug) override {
    return RetryIo([&] { return target()->GetChildren(dir, options, names, debug); });
  }
  IOStatus DeleteFile(const std::string& path, const IOOptions&, IODebugContext*) override {
    return ToIoStatus(DataFileSystem().Remove(path));
  }

 private:
  const std::function<Status()> sync_values_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> NewRocksDbFileSystem(std::function<Status()> sync_values) {
  return std::make_shared<RocksDbFileSystem>(std::move(sync_values));
}

}  // namespace mainstay::backend
