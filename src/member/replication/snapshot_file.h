// Converts a member's complete state to a snapshot in etcd's database format, and builds a new
// store from a received snapshot. This code serves the Snapshot RPC, and catches up followers that
// lag too far behind.
//
// Threads     All functions run on the caller's thread, normally a background thread. They do disk
//             I/O and take time proportional to the size of the state.
// Errors      Disk errors and the errors of store/snapshot/import.h are passed on. DataLoss means
//             that the snapshot data does not match its Raft message.
// Limits      Snapshot data is streamed, so only a small part is in memory at a time. The key index
//             of a newly built store is entirely in memory.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/status.h"
#include "base/common/work_control.h"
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

namespace mainstay::member {

// Returns a stream that produces a snapshot file of `state`. The bytes are generated as the stream
// is read. The stream reports its total size up front, so this call first scans the store to
// compute that size. `control` can cancel the scan.
StatusOr<std::unique_ptr<ByteStream>> OpenSnapshot(PinnedState state,
                                                   const WorkControl& control = {});
// Like OpenSnapshot(), but returns one stream for each snapshot format that a peer may accept:
// etcd's database file and, if possible, the segment stream. The streams call `on_read` before each
// read, and an error from `on_read` fails the read. Objects that `on_read` captures stay alive
// until the streams are destroyed.
StatusOr<transport::SnapshotSource> OpenSnapshotForPeer(PinnedState state,
                                                        const WorkControl& control,
                                                        const std::function<Status()>& on_read);
// Returns the contents of the `data` field of the Raft snapshot message. For cluster versions up to
// 3.6, this is the JSON of etcd's v2 store, which those etcd versions read. For later versions the
// result is empty.
StatusOr<Buffer> SnapshotData(const PinnedState& state);

// A store that was built from a received snapshot and is ready to replace the current store. The
// struct also holds the leases, membership, alarms and users that were loaded from the new store.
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

// The dependencies and directories that are needed to build a PreparedStore.
struct PrepareParams {
  const Options& options;
  FileSystem& files;
  MetricRegistry& metrics;
  const BackendFactory& open_backend;
  std::string member_dir;
  std::string spool_dir;
};

// Builds a new store from a snapshot while the snapshot's data is still arriving. Only one instance
// may exist at a time, and it must not be used after an error. An unfinished store is removed by
// the destructor or at the next startup.
class ArrivingStore {
 public:
  // `params` must outlive this object. `sent` is the snapshot in the sender's Raft message.
  ArrivingStore(const PrepareParams& params, const raft::Snapshot& sent);
  ArrivingStore(const ArrivingStore&) = delete;
  ArrivingStore& operator=(const ArrivingStore&) = delete;
  ~ArrivingStore();

  // Creates the store's directory and prepares to import snapshot data in the given format.
  Status Begin(transport::SnapshotFormat form);
  // Imports the next chunk of snapshot data.
  Status Feed(std::string_view bytes) { return import_->Feed(bytes); }
  // Returns the disk space that the data so far takes. That is the compressed size of the new
  // store, plus the uncompressed temporary file of a snapshot in etcd's database format.
  // REQUIRES: Begin() has succeeded, and Finish() has not been called.
  uint64_t DiskBytes() const { return made_->backend->FilesBytes() + import_->loose_bytes(); }
  // Completes the import, verifies any copied segments and loads the store. The store is durable
  // when this returns.
  StatusOr<std::unique_ptr<PreparedStore>> Finish();

 private:
  const PrepareParams& params_;
  const Buffer v2_store_;
  std::unique_ptr<PreparedStore> made_;
  std::unique_ptr<snapshot::StreamingImport> import_;
  bool copies_segments_ = false;
};

}  // namespace mainstay::member
