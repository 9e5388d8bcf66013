// server::SnapshotSender: opens the images that followers need whose log entries are gone, and keeps
// the log behind an image until its follower has caught up.
//
// Role        Asked by RaftDriver; pins the state, measures it on the pool, and hands the image to
//             RaftDriver, whose links make its bytes while they send them.
// Invariants  I1 each follower gets an image of its own, and one that names it.
//             I2 each Request() ends in SnapshotTraffic::Send() or in a report of failure.
//             I3 a follower that could not be helped is tried again after a while that doubles.
// Threads     Request(): "raft". HoldFrom(): "timer". The rest: any. Jobs: bg-N.
// Limits      One image is measured at a time. The log is kept for as long as Limits says; after
//             that a follower that is still busy starts over.
// Sources     etcd keeps its log for 30 s after a snapshot was sent.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "member/datadir/pinned_state.h"
#include "member/replication/raft_driver.h"

namespace mainstay::server {

class SnapshotSender {
 public:
  struct Limits {
    // Without any progress: while the image is on its way, and afterwards.
    std::chrono::nanoseconds stalled_max = std::chrono::hours(1);
    std::chrono::nanoseconds after_sent = std::chrono::seconds(30);
    // The WAL is retained until it has grown by `log_bytes_min` and four times the snapshot's size,
    // but by no more than `log_bytes_max` or the snapshot's size, whichever is larger.
    uint64_t log_bytes_min = 256 << 20;
    uint64_t log_bytes_max = uint64_t{4} << 30;
    std::chrono::nanoseconds retry_min = std::chrono::seconds(1);
    std::chrono::nanoseconds retry_max = std::chrono::minutes(1);
  };
  struct Params {
    Clock& clock;
    WorkPool& pool;
    RaftDriver& driver;
    std::function<bool()> running;  // false ends a measuring
    std::function<PinnedState()> pin;
    std::function<uint64_t()> log_bytes;  // ever written
    Limits limits;
  };
  explicit SnapshotSender(Params params) : p_(std::move(params)) {}

  void Request(MemberId peer) { Enqueue({peer, false}); }
  // For a member that lost its store alone: an image that goes out beside the protocol. Nothing is
  // reported: it asks again.
  void RequestStore(MemberId peer) { Enqueue({peer, true}); }
  // The fate of what RaftDriver sent to `peer`.
  void Sent(MemberId peer, bool ok);
  // The store has diverged: no image that was made of it so far is sent to its end.
  void WithdrawImages() { ++*withdrawals_; }
  // The log must be kept from here on; nullopt if no follower needs it.
  std::optional<Index> HoldFrom();

 private:
  struct ImageOrder {
    MemberId peer;
    bool store_only = false;
    friend bool operator==(const ImageOrder&, const ImageOrder&) = default;
  };
  struct LogHold {
    MemberId peer;
    std::shared_ptr<FollowerNeed> need;
    uint64_t log_bytes = 0;  // when the state was pinned
  };
  struct Retry {
    MonoTime at{0};
    std::chrono::nanoseconds delay{0};
  };
  void Enqueue(ImageOrder order);
  void StartNext(std::vector<ImageOrder>* refused) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void Make(ImageOrder order);
  StatusOr<OutgoingSnapshot> Open(ImageOrder order);
  void Refuse(const std::vector<ImageOrder>& orders) ABSL_LOCKS_EXCLUDED(mu_);
  void PutOff(MemberId peer) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void DropOldHolds() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const Params p_;
  // Shared with the images, which may outlive this.
  const std::shared_ptr<std::atomic<uint64_t>> withdrawals_ =
      std::make_shared<std::atomic<uint64_t>>(0);
  Mutex mu_;
  std::deque<ImageOrder> orders_ ABSL_GUARDED_BY(mu_);  // each once; the first is being measured
  std::vector<LogHold> holds_ ABSL_GUARDED_BY(mu_);
  std::map<MemberId, Retry> retries_ ABSL_GUARDED_BY(mu_);  // of peers that failed last time
};

}  // namespace mainstay::server
