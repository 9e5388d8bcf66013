// The log of a stock etcd, which is only read, and its .snap files.
//
// Role     wal::Recover() does not fit here. etcd writes a leader's snapshot record before the hard
//          state that makes it count, so a crash leaves records that must be ignored. And it has
//          no sync marks that tell a torn end from a hole.
// Threads  The caller's.
// Errors   DataLoss naming file and offset. Only the very last record may be torn.
// Sources  etcd: server/storage/wal/wal.go, server/etcdserver/api/snap/snapshotter.go.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "raft/types.h"
#include "store/wal/wal.h"

namespace mainstay::takeover {

struct EtcdLog {
  std::string dir;
  std::vector<wal::Segment> segments;
  wal::Metadata identity;
  raft::HardState hard_state;
  raft::SnapshotMeta snapshot;  // the newest one that the commit index covers; zero if none
};

// Checks every segment in `dir`.
StatusOr<EtcdLog> ScanEtcdLog(FileSystem& files, const std::string& dir);

// All entries behind the snapshot. To save memory, only those for which `needs_data` says so keep
// their payload.
StatusOr<std::vector<raft::Entry>> ReadEtcdEntries(
    FileSystem& files,
    const EtcdLog& log,
    const std::function<bool(const raft::Entry&)>& needs_data);

// The data of the snapshot `id` in the folder `dir`.
StatusOr<Buffer> ReadSnapFile(FileSystem& files, const std::string& dir, raft::EntryId id);
// Durable when it returns.
Status WriteSnapFile(FileSystem& files, const std::string& dir, const raft::Snapshot& snapshot);

}  // namespace mainstay::takeover
