// server::SnapshotSender: makes the images that followers need whose log entries are gone, and
// keeps the log behind an image while a follower installs it.
//
// Role        Asked by RaftDriver; pins the state, writes it to a spool file on the pool, hands it
//             back to RaftDriver, which sends it by the links.
// Invariants  I1 at most one image is made at a time; all who ask meanwhile share it, and so do
//             those who ask while the log behind the last one is still kept; but none gets one
//             that does not name it, of before it became a member. I2 each Request() ends in
//             RaftDriver::SendSnapshot() or in a report of failure. I3 a follower that could not be
//             helped is tried again after a while that doubles; an image that failed twice is not
//             used again.
// Threads     Request(): "raft". HoldFrom(): "timer". Sent(): any. Jobs: bg-N.
// Limits      The log is kept for as long as Limits says; after that a follower that is still busy
//             starts over. The spool holds one image of its own, and those that the links still
//             send.
// Sources     etcd keeps its log for 30 s after a snapshot was sent.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/mutex.h"
#include "env/clock.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/spooled_file.h"
#include "replication/raft_driver.h"
#include "storage/pinned_state.h"

namespace mainstay::server {

class SnapshotSender {
 public:
  struct Limits {
    // From the end of the last transfer on.
    std::chrono::nanoseconds after_sent = std::chrono::seconds(30);
    // From the pinning on: time, and bytes written to the log.
    std::chrono::nanoseconds time_max = std::chrono::hours(1);
    uint64_t log_bytes_max = uint64_t{4} << 30;
    std::chrono::nanoseconds retry_min = std::chrono::seconds(1);
    std::chrono::nanoseconds retry_max = std::chrono::minutes(1);
  };
  struct Params {
    Clock& clock;
    FileSystem& files;
    WorkPool& pool;
    RaftDriver& driver;
    std::string spool_dir;
    std::function<PinnedState()> pin;
    std::function<uint64_t()> log_bytes;  // ever written
    Limits limits;
  };
  explicit SnapshotSender(Params params) : p_(std::move(params)) {}

  void Request(MemberId peer);
  // For a member that lost its store alone and has the log up to `at` or further: an image of there
  // or behind, which goes out beside the protocol. Nothing is reported: it asks again.
  void RequestStore(MemberId peer, Index at);
  // The fate of what RaftDriver sent to `peer`.
  void Sent(MemberId peer, bool ok);
  // The log must be kept from here on; nullopt if no follower needs it.
  std::optional<Index> HoldFrom();

 private:
  struct Image {
    raft::SnapshotMeta meta;
    std::shared_ptr<SpooledFile> file;  // null while it is made
    Index hold_from{};                  // the log is kept behind this
    MonoTime pinned_at{0};
    MonoTime used_at{0};
    uint64_t log_bytes = 0;  // when it was pinned
    int failures = 0;
    Buffer data{};  // for the Raft message
  };
  struct Retry {
    MonoTime at{0};
    std::chrono::nanoseconds delay{0};
  };
  void PutOff(MemberId peer, MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void SendOrMake(std::optional<OutgoingSnapshot> ready);
  void Make();
  void Finish(Status status, const raft::Snapshot& made, std::shared_ptr<SpooledFile> file);
  void DropOldImage(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const Params p_;
  Mutex mu_;
  bool making_ ABSL_GUARDED_BY(mu_) = false;
  std::vector<MemberId> waiting_ ABSL_GUARDED_BY(mu_);
  std::vector<MemberId> waiting_for_store_ ABSL_GUARDED_BY(mu_);
  std::set<MemberId> stores_on_way_ ABSL_GUARDED_BY(mu_);
  std::optional<Image> image_ ABSL_GUARDED_BY(mu_);
  std::map<MemberId, Retry> retries_ ABSL_GUARDED_BY(mu_);  // of peers that failed last time
  uint64_t made_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace mainstay::server
