// The file system that RocksDB uses to access the disk. It differs from RocksDB's default in six
// ways:
//
// - The value log is synced before a table file is created, because tables point to its records.
// - Opens and reads that fail with a transient error are retried (base/env/disk_errors.h).
// - MANIFEST and other sequentially read files are read twice, to detect a bad read.
// - MANIFEST ends before a record that a power cut has torn. RocksDB would report corruption.
// - The disk space of deleted files is freed gradually. Freeing it at once can stall WAL syncs.
// - Syncs are timed, and writes need no optional system calls, such as fstatfs().
#pragma once

#include <functional>
#include <memory>

#include "base/common/status.h"
#include "store/backend/rocks_environment.h"

namespace mainstay::backend {

// Returns the file system for RocksDB to use. RocksDB's table files point to records in the value
// log, so those records must become durable first. The file system therefore calls `sync_values`
// before it creates a table file. The call runs on one of RocksDB's threads. If it fails, the flush
// or compaction that needed the file fails too. `environment` must outlive the result.
std::shared_ptr<rocksdb::FileSystem> NewRocksDbFileSystem(const RocksEnvironment& environment,
                                                          std::function<Status()> sync_values);

}  // namespace mainstay::backend
