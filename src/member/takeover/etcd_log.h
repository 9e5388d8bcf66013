// Reads etcd's WAL without modifying it, and reads and writes etcd's .snap files.
//
// Role        Mainstay's own wal::Recover() cannot read etcd's WAL, for two reasons. First, a crash
//             can leave uncommitted snapshot records in etcd's WAL, and those must be ignored.
//             Second, wal::Recover() needs marker files that record how far the WAL was synced, and
//             etcd does not write them.
// Threads     All functions run on the caller's thread and do disk I/O.
// Errors      Damage is reported as DataLoss with the file and offset. Only the very last WAL
//             record may be torn.
// Sources     etcd, server/storage/wal/wal.go and server/etcdserver/api/snap/snapshotter.go.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "raft/types.h"
#include "store/wal/wal.h"

namespace mainstay::takeover {

// A summary of etcd's WAL, without the entries.
struct EtcdLog {
  std::string dir;
  std::vector<wal::Segment> segments;
  wal::Metadata identity;
  raft::HardState hard_state;
  // The newest snapshot record whose index is at most the commit index. Its index is 0 if there is
  // no such record.
  raft::SnapshotMeta snapshot;
};

// Verifies every WAL segment in `dir` and returns the summary.
StatusOr<EtcdLog> ScanEtcdLog(FileSystem& files, const std::string& dir);

// Returns all Raft entries after `log.snapshot`. To save memory, an entry keeps its payload only if
// `needs_data` returns true for it.
StatusOr<std::vector<raft::Entry>> ReadEtcdEntries(
    FileSystem& files,
    const EtcdLog& log,
    const std::function<bool(const raft::Entry&)>& needs_data);

// Returns the data field of the .snap file for snapshot `id` in `dir`.
StatusOr<Buffer> ReadSnapFile(FileSystem& files, const std::string& dir, raft::EntryId id);
// Writes `snapshot` as a .snap file in `dir`. The file is durable when this returns.
Status WriteSnapFile(FileSystem& files, const std::string& dir, const raft::Snapshot& snapshot);

}  // namespace mainstay::takeover
