// The whole state of a member as an etcd database image, and back: for clients' snapshots, and for
// members that lag too far behind.
//
// Threads  The caller's (bg-N); touches the disk, takes as long as the state is large. Memory: one
//          batch; a prepared store also has its key index.
// Errors   Those of the disk and of snapshot/import.h; DataLoss where image and message disagree.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "auth/view.h"
#include "backend/backend.h"
#include "common/metrics.h"
#include "common/status.h"
#include "env/byte_stream.h"
#include "env/file_system.h"
#include "lease/lessor.h"
#include "membership/cluster.h"
#include "mvcc/store.h"
#include "raft/types.h"
#include "request/options.h"
#include "storage/pinned_state.h"

namespace mainstay::server {

// The image of `state`, made while it is read. An rpc::SnapshotOpener.
StatusOr<std::unique_ptr<ByteStream>> OpenSnapshot(PinnedState state,
                                                   const std::function<bool()>& wanted);
// Writes it into the new file `path`.
Status ExportSnapshot(const PinnedState& state, FileSystem& files, const std::string& path);
// What goes into the Raft message beside the image: the v2 store, while the cluster version admits
// members that read it.
StatusOr<Buffer> SnapshotData(const PinnedState& state);

// A store that can take the place of the one in use, with all that a member keeps of it in memory.
struct PreparedStore {
  std::string dir;
  raft::SnapshotMeta meta;
  std::shared_ptr<backend::Backend> backend;
  std::unique_ptr<mvcc::Store> store;
  std::unique_ptr<lease::Lessor> lessor;
  std::unique_ptr<membership::Cluster> cluster;
  std::vector<std::string> alarm_keys;
  auth::View users;
};

struct PrepareParams {
  const Options& options;
  FileSystem& files;
  MetricRegistry& metrics;
  const BackendFactory& open_backend;
  std::string member_dir;
};
// Makes a new store in `member_dir` out of a leader's snapshot. Durable when it returns;
// what a failure leaves is removed here or at the next start.
StatusOr<PreparedStore> PrepareStore(const PrepareParams& params,
                                     const raft::Snapshot& sent,
                                     const std::string& image);

}  // namespace mainstay::server
