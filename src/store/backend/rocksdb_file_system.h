// The file system through which RocksDB reaches the disk. It differs from RocksDB's own in these
// ways:
//   - The value log is synced before a table file is created.
//   - Opens and reads that fail with a transient error are retried (base/env/disk_errors.h).
//   - MANIFEST and the other files that are read from start to end are read twice.
//   - The space of deleted files is freed gradually.
#pragma once

#include <functional>
#include <memory>

#include "base/common/status.h"

namespace rocksdb {
class FileSystem;
}

namespace mainstay::backend {

// `sync_values` makes the value log durable. RocksDB's threads call it. If it fails, so does the
// flush or compaction that needed it.
std::shared_ptr<rocksdb::FileSystem> NewRocksDbFileSystem(std::function<Status()> sync_values);

}  // namespace mainstay::backend
