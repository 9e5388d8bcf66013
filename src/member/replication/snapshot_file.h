// The whole state of a member as an etcd database image, and back: for clients' snapshots, and for
// members that lag too far behind.
//
// Threads  The caller's (bg-N); touches the disk, takes as long as the state is large. Memory: one
//          batch; a prepared store also has its key index.
// Errors   Those of the disk and of store/snapshot/import.h; DataLoss where image and message disagree.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/status.h"
#include "base/env/byte_stream.h"
#include "base/env/file_system.h"
#include "member/datadir/pinned_state.h"
#include "member/state/options.h"
#include "member/transport/peers.h"
#include "raft/types.h"
#include "store/auth/view.h"
#include "store/backend/backend.h"
#include "store/lease/lessor.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"
#include "store/snapshot/import.h"

namespace mainstay::server {

// The image of `state`, made while it is read. An rpc::SnapshotOpener.
StatusOr<std::unique_ptr<ByteStream>> OpenSnapshot(PinnedState state,
                                                   const std::function<bool()>& wanted);
// The same for another member. `on_read` is called for each piece, may fail it, and lives as long as
// the image.
StatusOr<transport::OutgoingImage> OpenSnapshotForPeer(PinnedState state,
                                                       const std::function<bool()>& wanted,
                                                       const std::function<Status()>& on_read);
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
  std::string spool_dir;
};

// Makes a new store in `member_dir` out of a leader's snapshot, one at a time. What was not finished
// is removed by the destructor, or at the next start. Of no use after an error.
class ArrivingStore {
 public:
  // `params` outlives this.
  ArrivingStore(const PrepareParams& params, const raft::Snapshot& sent);
  ArrivingStore(const ArrivingStore&) = delete;
  ArrivingStore& operator=(const ArrivingStore&) = delete;
  ~ArrivingStore();

  Status Begin(transport::ImageForm form);
  Status Feed(std::string_view bytes) { return import_->Feed(bytes); }
  // The store is durable when this returns.
  StatusOr<std::unique_ptr<PreparedStore>> Finish();

 private:
  const PrepareParams& params_;
  const Buffer v2_store_;
  std::unique_ptr<PreparedStore> made_;
  std::unique_ptr<snapshot::StreamingImport> import_;
};

}  // namespace mainstay::server
