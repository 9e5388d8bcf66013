// server::SnapshotReceiver: turns a leader's image into a store beside the one in use, and lets the
// driver decide whether it takes its place.
//
// Threads  Receive(), NewSpool(): "peer"; the work is done on the pool.
// Errors   `done` gets them; the leader then sends another one.
// Limits   One image at a time: while one is loaded or waits for its decision, others are refused
//          (Unavailable).
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "absl/functional/any_invocable.h"

#include "common/status.h"
#include "env/executor.h"
#include "env/spooled_file.h"
#include "raft/types.h"
#include "replication/raft_driver.h"
#include "replication/snapshot_image.h"
#include "request/shared_state.h"
#include "storage/store_registry.h"

namespace mainstay::server {

class SnapshotReceiver {
 public:
  struct Params {
    PrepareParams prepare;
    std::string spool_dir;
    WorkPool& pool;
    SharedState& shared;
    RaftDriver& driver;
    StoreRegistry& stores;
  };
  explicit SnapshotReceiver(Params params) : p_(std::move(params)) {}

  void Receive(raft::Message message,
               std::shared_ptr<SpooledFile> image,
               absl::AnyInvocable<void(Status)> done);
  // Null: another one is being installed.
  std::shared_ptr<SpooledFile> NewSpool();
  bool busy() const { return busy_.load(); }

 private:
  struct Arrival {
    raft::Message message;
    std::shared_ptr<SpooledFile> image;
    absl::AnyInvocable<void(Status)> done;
  };
  void Load(Arrival arrival);

  const Params p_;
  std::atomic<bool> busy_{false};
  std::atomic<uint64_t> spools_{0};
};

}  // namespace mainstay::server
