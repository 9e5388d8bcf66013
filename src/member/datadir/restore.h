// A data directory from a snapshot file: `snapshot restore`. Each member of a new cluster gets one
// from the same file; started, they find each other as if they had always been that cluster.
//
// Role        Imports the image under a new membership and writes the log that belongs to it.
// Invariants  I1 a directory whose restore was cut off starts no member, and can be restored again.
//             I2 what was made is on disk when OK is returned; a failure leaves nothing.
// Threads     The caller's; minutes for a big file.
// Errors      In etcdutl's words: FailedPrecondition where something is in the way, InvalidArgument
//             for a cluster that does not fit, as snapshot::ImportSnapshotFile() for the file.
// Sources     etcd: etcdutl/snapshot/v3_snapshot.go.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "member/state/options.h"

namespace mainstay::server {

struct RestoreOptions {
  std::string snapshot;
  // Writes that file, if it is not there yet. It runs when I1 already holds.
  std::function<Status()> make_snapshot = nullptr;
  // name, data_dir, wal_dir, initial_cluster, initial_cluster_token count.
  Options member;
  bool skip_hash_check = false;
  uint64_t bump_revision = 0;   // not 0: everything up to the new revision is marked as compacted
  uint64_t parent_history = 0;  // The ID of the history that the snapshot is of; 0 if unknown.
  bool disable_auth = false;    // for a drill, which has no password
};

Status RestoreMember(FileSystem& files,
                     const BackendFactory& open_backend,
                     const RestoreOptions& options);

}  // namespace mainstay::server
