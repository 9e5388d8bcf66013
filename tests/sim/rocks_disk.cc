#include "tests/sim/rocks_disk.h"

#include <rocksdb/env.h>
#include <rocksdb/file_system.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "store/backend/rocks_support.h"

namespace mainstay::sim {
namespace {

using backend::ToIoStatus;
using rocksdb::FileOptions;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;
using Debug = rocksdb::IODebugContext;

constexpr std::chrono::microseconds kShortPause(200);

class RandomAccessFile : public rocksdb::FSRandomAccessFile {
 public:
  explicit RandomAccessFile(std::unique_ptr<File> file) : file_(std::move(file)) {}
  IOStatus Read(uint64_t offset,
                size_t length,
                const IOOptions&,
                Slice* result,
                char* scratch,
                Debug*) const override {
    std::string bytes;
    const Status read = file_->ReadAt(offset, length, &bytes);
    std::copy(bytes.begin(), bytes.end(), scratch);
    *result = {scratch, bytes.size()};
    return ToIoStatus(read);
  }

 private:
  const std::unique_ptr<File> file_;
};

// This class inherits RangeSync(), which does nothing. That is faithful, because RocksDB's version
// for Linux only starts writeback and makes nothing durable.
class Directory : public rocksdb::FSDirectory {
 public:
  Directory(Disk& disk, std::string path) : disk_(disk), path_(std::move(path)) {}
  IOStatus Fsync(const IOOptions&, Debug*) override { return ToIoStatus(disk_.SyncDir(path_)); }
  IOStatus Close(const IOOptions&, Debug*) override { return IOStatus::OK(); }

 private:
  Disk& disk_;
  const std::string path_;
};

struct HeldLock : rocksdb::FileLock {
  std::unique_ptr<mainstay::FileLock> lock;
};

class DiskAdapter : public rocksdb::FileSystem {
 public:
  explicit DiskAdapter(Disk& disk) : disk_(disk) {}
  const char* Name() const override { return "SimulatedDisk"; }

  IOStatus NewRandomAccessFile(const std::string& path,
                               const FileOptions&,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* out,
                               Debug*) override {
    StatusOr<std::unique_ptr<File>> file = disk_.Open(path, OpenMode::kRead);
    if (!file.ok()) {
      return ToIoStatus(file.status());
    }
    *out = std::make_unique<RandomAccessFile>(*std::move(file));
    return IOStatus::OK();
  }
  IOStatus NewDirectory(const std::string& path,
                        const IOOptions&,
                        std::unique_ptr<rocksdb::FSDirectory>* out,
                        Debug*) override {
    *out = std::make_unique<Directory>(disk_, path);
    return IOStatus::OK();
  }
  IOStatus GetChildren(const std::string& dir,
                       const IOOptions&,
                       std::vector<std::string>* names,
                       Debug*) override {
    const StatusOr<std::vector<std::string>> listed =
        disk_.List(dir.substr(0, dir.find_last_not_of('/') + 1));  // RocksDB may append a slash.
    *names = listed.value_or(std::vector<std::string>());
    return absl::IsNotFound(listed.status()) ? IOStatus::NotFound() : ToIoStatus(listed.status());
  }
  IOStatus CreateDirIfMissing(const std::string& path, const IOOptions&, Debug*) override {
    return ToIoStatus(disk_.MakeUnsyncedDir(path));
  }
  IOStatus GetFileSize(const std::string& path, const IOOptions&, uint64_t* size, Debug*) override {
    return ToIoStatus([&] {
      MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, disk_.Open(path, OpenMode::kRead));
      MS_ASSIGN_OR_RETURN(*size, file->Size());
      return absl::OkStatus();
    }());
  }
  IOStatus RenameFile(const std::string& from,
                      const std::string& to,
                      const IOOptions&,
                      Debug*) override {
    return ToIoStatus(disk_.Rename(from, to));
  }
  IOStatus LockFile(const std::string& path,
                    const IOOptions&,
                    rocksdb::FileLock** out,
                    Debug*) override {
    return ToIoStatus([&] {
      *out = nullptr;
      auto held = std::make_unique<HeldLock>();
      MS_ASSIGN_OR_RETURN(held->lock, disk_.Lock(path));
      *out = held.release();
      return absl::OkStatus();
    }());
  }
  IOStatus UnlockFile(rocksdb::FileLock* lock, const IOOptions&, Debug*) override {
    delete lock;
    return IOStatus::OK();
  }
  IOStatus GetAbsolutePath(const std::string& path,
                           const IOOptions&,
                           std::string* out,
                           Debug*) override {
    *out = path;
    return IOStatus::OK();
  }
  IOStatus GetFreeSpace(const std::string& path,
                        const IOOptions&,
                        uint64_t* bytes,
                        Debug*) override {
    *bytes = disk_.FreeBytes(path).value();
    return IOStatus::OK();
  }

  // The next three methods are never called, because the production wrapper around this class
  // (store/backend/rocksdb_file_system.cc) implements them itself.
  IOStatus NewWritableFile(const std::string&,
                           const FileOptions&,
                           std::unique_ptr<rocksdb::FSWritableFile>*,
                           Debug*) override {
    return IOStatus::NotSupported("NewWritableFile");
  }
  IOStatus NewSequentialFile(const std::string&,
                             const FileOptions&,
                             std::unique_ptr<rocksdb::FSSequentialFile>*,
                             Debug*) override {
    return IOStatus::NotSupported("NewSequentialFile");
  }
  IOStatus FileExists(const std::string&, const IOOptions&, Debug*) override {
    return IOStatus::NotSupported("FileExists");
  }
  IOStatus DeleteFile(const std::string&, const IOOptions&, Debug*) override {
    return IOStatus::NotSupported("DeleteFile");
  }
  // RocksDB does not need the remaining methods with the backend's options.
  IOStatus CreateDir(const std::string&, const IOOptions&, Debug*) override {
    return IOStatus::NotSupported("CreateDir");
  }
  IOStatus DeleteDir(const std::string&, const IOOptions&, Debug*) override {
    return IOStatus::NotSupported("DeleteDir");
  }
  IOStatus IsDirectory(const std::string&, const IOOptions&, bool*, Debug*) override {
    return IOStatus::NotSupported("IsDirectory");
  }
  IOStatus GetFileModificationTime(const std::string&,
                                   const IOOptions&,
                                   uint64_t*,
                                   Debug*) override {
    return IOStatus::NotSupported("GetFileModificationTime");
  }
  IOStatus GetTestDirectory(const IOOptions&, std::string*, Debug*) override {
    return IOStatus::NotSupported("GetTestDirectory");
  }

 private:
  Disk& disk_;
};

// A rocksdb::Env with shortened sleeps. After a failed flush or compaction, RocksDB sleeps for a
// second on a thread that all databases share, and closing the database waits for that thread.
class ImpatientEnv : public rocksdb::EnvWrapper {
 public:
  explicit ImpatientEnv(const std::shared_ptr<rocksdb::FileSystem>& files)
      : EnvWrapper(rocksdb::NewCompositeEnv(files)) {
    file_system_ = files;
  }
  void SleepForMicroseconds(int micros) override {
    target()->SleepForMicroseconds(std::min(micros, static_cast<int>(kShortPause.count())));
  }
};

}  // namespace

RocksDisk::RocksDisk()
    : retry_(SystemClock(), [](std::chrono::nanoseconds) {}),
      files_(NewRetryingFileSystem(disk_, retry_)),
      environment_{*files_, std::make_shared<DiskAdapter>(disk_), retry_,
                   [](const auto& files) { return std::make_unique<ImpatientEnv>(files); },
                   kShortPause} {}

}  // namespace mainstay::sim
