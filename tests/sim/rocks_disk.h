// RocksDisk lets the production RocksDB backend run on a simulated Disk. It implements RocksDB's
// FileSystem interface with the same durability as RocksDB's own POSIX implementation: nothing is
// durable until RocksDB syncs it.
//
// Threads     RocksDB's background threads are real. Their sleeps after an error are shortened, and
//             failed reads are retried at once, so that tests do not have to wait.
#pragma once

#include <memory>

#include "base/env/disk_errors.h"
#include "store/backend/rocks_environment.h"
#include "tests/sim/disk.h"

namespace mainstay::sim {

class RocksDisk {
 public:
  RocksDisk();
  Disk& disk() { return disk_; }
  // Returns the value for RocksOptions::environment. Its `files` field is `disk()` with retries.
  const backend::RocksEnvironment& environment() const { return environment_; }

 private:
  Disk disk_;
  DiskRetry retry_;
  const std::unique_ptr<FileSystem> files_;
  const backend::RocksEnvironment environment_;
};

}  // namespace mainstay::sim
