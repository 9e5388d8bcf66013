// SnapshotSender creates snapshots for followers that need Raft entries which are no longer in the
// WAL. After installing a snapshot, a follower needs the entries that come after the snapshot.
// SnapshotSender therefore also keeps those entries in the WAL until the follower has caught up.
//
// Role        RaftDriver requests a snapshot. A background job takes a consistent view of the
//             current state, computes the snapshot's size, and hands the snapshot to RaftDriver.
//             The snapshot's bytes are generated while the transport sends them.
// Invariants  I1 Each follower gets its own snapshot, whose configuration includes that follower.
//             I2 Each Request() leads to a call of SnapshotTraffic::Send() or to a failure report.
//             I3 After a failure, the follower is retried with exponential backoff.
// Threads     Request() runs on the raft thread and HoldFrom() on the timer thread. The other
//             methods are thread-safe.
// Limits      Requests for a peer are merged while its snapshot is being prepared. Constants in
//             snapshot_sender.cc bound how long WAL entries are kept for a follower. A follower
//             that exceeds those bounds needs a new snapshot.
// Sources     etcd keeps its Raft log for 30 s after a snapshot was sent.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/backoff.h"
#include "base/common/mutex.h"
#include "base/common/work_control.h"
#include "member/context/context.h"
#include "member/datadir/pinned_state.h"
#include "member/replication/raft_driver.h"

namespace mainstay::member {

class SnapshotSender {
 public:
  SnapshotSender(const Context& context, ReplicationHost& host, RaftDriver& driver)
      : c_(context), host_(host), driver_(driver) {}

  // Prepares a Raft snapshot for `peer` in the background.
  void Request(MemberId peer) { Enqueue({peer, false}); }
  // Prepares a snapshot for a peer whose store is unusable but whose Raft log is intact. The
  // snapshot is sent outside the Raft protocol. Failures are not reported, because the peer keeps
  // requesting a snapshot until it gets one.
  void RequestStore(MemberId peer) { Enqueue({peer, true}); }
  // Records whether the snapshot for `peer` was delivered. A failure lengthens the delay before the
  // next snapshot for that peer, and a success removes the delay.
  void Sent(MemberId peer, bool ok);
  // Aborts all snapshots that are being sent, by making their next read fail. Call this method when
  // this member's store has diverged from the other members, so that the wrong data does not
  // spread.
  void CancelSnapshots() { ++*cancellations_; }
  // Returns the lowest Raft index that must stay in the WAL for followers that are catching up from
  // a snapshot. Returns nullopt if there are no such followers.
  std::optional<Index> HoldFrom();

 private:
  struct SnapshotJob {
    MemberId peer;
    bool store_only = false;  // True for RequestStore(), whose snapshot bypasses the Raft core.
    friend bool operator==(const SnapshotJob&, const SnapshotJob&) = default;
  };
  // Keeps the WAL entries that `peer` needs after its snapshot.
  struct LogHold {
    MemberId peer;
    std::shared_ptr<FollowerProgress> need;
    // The value of SharedState::wal_bytes when the snapshot was taken. It is the baseline for
    // measuring WAL growth.
    uint64_t log_bytes = 0;
  };
  void Enqueue(SnapshotJob order);
  void Make(SnapshotJob order);
  StatusOr<OutgoingSnapshot> Open(SnapshotJob order);
  void Refuse(SnapshotJob order);
  void BackOff(MemberId peer) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void DropOldHolds() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const Context& c_;
  ReplicationHost& host_;
  RaftDriver& driver_;
  // Cancels the scan of the store that computes a snapshot's size when the member stops.
  const WorkControl control_ = WorkControl::While([this] { return c_.shared.accepting.load(); });
  // Counts the calls to CancelSnapshots(). A snapshot stream fails when it sees this counter
  // change. It is a shared_ptr because the streams may outlive this object.
  const std::shared_ptr<std::atomic<uint64_t>> cancellations_ =
      std::make_shared<std::atomic<uint64_t>>(0);
  Mutex mu_;
  // The snapshots that are being prepared.
  std::vector<SnapshotJob> orders_ ABSL_GUARDED_BY(mu_);
  std::vector<LogHold> holds_ ABSL_GUARDED_BY(mu_);
  // Backoff for the peers whose last snapshot failed.
  std::map<MemberId, Backoff> retries_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
