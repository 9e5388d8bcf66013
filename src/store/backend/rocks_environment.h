// RocksEnvironment is everything through which the RocksDB backend reaches a disk. The server uses
// the real disk. Tests put the same backend on a simulated disk (tests/sim/rocks_disk.h).
//
// Threads     The backend uses the fields from many threads, so they must be thread-safe.
#pragma once

#include <chrono>
#include <functional>
#include <memory>

#include "base/common/metrics.h"
#include "base/env/disk_errors.h"
#include "base/env/file_system.h"

namespace rocksdb {
class Env;
class FileSystem;
}  // namespace rocksdb

namespace mainstay::backend {

struct RocksEnvironment {
  // The disk, for the value log and the backend's other files. It retries failed reads.
  FileSystem& files;
  // The same disk behind RocksDB's interface. The backend wraps it in NewRocksDbFileSystem().
  std::shared_ptr<rocksdb::FileSystem> rocksdb_files;
  // Retries the failed reads of `rocksdb_files`.
  DiskRetry& retry;
  // Returns a rocksdb::Env, which adds threads and a clock to the given file system.
  std::function<std::unique_ptr<rocksdb::Env>(const std::shared_ptr<rocksdb::FileSystem>&)> new_env;
  // The time that the backend gives the disk to recover before it repeats a failed check.
  std::chrono::microseconds recheck_pause = std::chrono::milliseconds(500);
  // If not null, receives the duration of each sync of a RocksDB file, and of the longest
  // Backend::Write() in every 100 ms that have one.
  Histogram* commit_seconds = nullptr;
};

// Returns the environment of the real disk, which is never destroyed.
const RocksEnvironment& SystemRocksEnvironment();

}  // namespace mainstay::backend
