// server::SnapshotReceiver: turns a leader's image, while it arrives, into a store beside the one in
// use, and lets the driver decide whether it takes its place.
//
// Threads  Begin() and the sinks: "peer". busy(): any. The work is done on the pool, and no job waits
//          for the network.
// Errors   The sink's `done` gets them; the leader then sends another one.
// Limits   One image at a time: others are refused (Unavailable) until the decision. But an image of
//          which no kProgressBytes came for kSilenceMax, or that is not wanted, gives way. Waiting
//          for this member's own disk is no silence. An image does not take the disk's last room
//          from the log: a faulty store gives way first, then the image is refused.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "member/datadir/store_registry.h"
#include "member/replication/raft_driver.h"
#include "member/replication/snapshot_file.h"
#include "member/state/shared_state.h"
#include "member/transport/peers.h"
#include "raft/types.h"

namespace mainstay::server {

class SnapshotReceiver {
 public:
  static constexpr std::chrono::nanoseconds kSilenceMax = std::chrono::seconds(5);
  static constexpr uint64_t kProgressBytes = 64 << 10;
  struct Params {
    PrepareParams prepare;
    Clock& clock;
    WorkPool& pool;  // must drop its jobs before this goes
    SharedState& shared;
    RaftDriver& driver;
    StoreRegistry& stores;
    // Returns an error if that member's store must not replace the one in use.
    std::function<Status(MemberId from, Index index, int64_t revision)> admit;
  };
  explicit SnapshotReceiver(Params params) : p_(std::move(params)) {}

  StatusOr<std::unique_ptr<transport::ImageSink>> Begin(raft::Message message,
                                                        transport::ImageForm form);
  bool busy() const { return arriving_.load() != 0 || loading_.load(); }

 private:
  class ArrivalSink;
  using Done = transport::ImageSink::Done;
  struct Arrival {
    uint64_t number = 0;
    raft::Message message;
    transport::ImageForm form{};
  };
  bool Wanted(const Arrival& arrival) const;
  // ---- jobs
  Status Write(const Arrival& arrival, const std::vector<Buffer>& pieces);
  Status MakeRoom(uint64_t bytes) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  StatusOr<std::unique_ptr<PreparedStore>> FinishStore(const Arrival& arrival);
  void Install(const Arrival& arrival, Done done);
  void Discard(uint64_t number);

  const Params p_;
  // ---- "peer"
  uint64_t last_number_ = 0;
  // ---- any thread
  std::atomic<MonoTime> heard_at_{MonoTime{0}};
  std::atomic<int> writes_pending_{0};
  std::atomic<uint64_t> arriving_{0};  // the number of the image that may still write; 0: none
  std::atomic<bool> loading_{false};   // from the last byte to the decision
  // ---- jobs, which hold it while they wait for the disk
  Mutex mu_;
  uint64_t fed_bytes_ ABSL_GUARDED_BY(mu_) = 0;     // since `heard_at_`
  uint64_t stored_bytes_ ABSL_GUARDED_BY(mu_) = 0;  // of the image, in `store_`
  uint64_t faulty_bytes_ ABSL_GUARDED_BY(mu_) = 0;  // of a faulty store, before the image came
  uint64_t begun_ ABSL_GUARDED_BY(mu_) = 0;         // the image that `store_` belongs to
  std::optional<ArrivingStore> store_ ABSL_GUARDED_BY(mu_);  // none if that is not wanted
};

}  // namespace mainstay::server
