// SnapshotReceiver builds a new store next to the current store while a snapshot arrives from
// another member. RaftDriver then decides whether the new store replaces the current store.
//
// Threads     The peer network thread calls Begin(), and writes the snapshot's data to the
//             SnapshotSink that Begin() returns. Any thread may call busy(). Disk work runs on the
//             worker pool and never waits for the network.
// Errors      Errors are passed to the SnapshotSink's `done` callback. The leader then sends
//             another snapshot.
// Limits      One snapshot is handled at a time, and further snapshots are rejected with
//             Unavailable. However, a new snapshot may replace a transfer that the network has
//             stalled (fewer than kProgressBytes within kSilenceMax).
//             A snapshot never uses the free space that the WAL needs. If space is short, the files
//             of a damaged or diverged old store are truncated. If that is not enough, the snapshot
//             is rejected.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "member/context/context.h"
#include "member/datadir/store_registry.h"
#include "member/replication/raft_driver.h"
#include "member/replication/snapshot_file.h"
#include "raft/types.h"

namespace mainstay::member {

class SnapshotReceiver {
 public:
  // A transfer that delivers less than kProgressBytes in kSilenceMax is stalled. Without this rule,
  // a leader that froze during a transfer would block its successor's snapshot until the connection
  // timed out. The rate is so low that a slow but working link keeps its transfer.
  static constexpr std::chrono::nanoseconds kSilenceMax = std::chrono::seconds(5);
  static constexpr uint64_t kProgressBytes = 64 << 10;
  SnapshotReceiver(const Context& context,
                   ReplicationHost& host,
                   RaftDriver& driver,
                   StoreRegistry& stores,
                   PrepareParams prepare)
      : c_(context), host_(host), driver_(driver), stores_(stores), prepare_(std::move(prepare)) {}

  // Starts receiving the snapshot that `message` describes. Returns the object to which the
  // transport writes the snapshot's data. Returns Unavailable if another snapshot is in progress.
  StatusOr<std::unique_ptr<transport::SnapshotSink>> Begin(raft::Message message,
                                                           transport::SnapshotFormat form);
  // Returns true while a snapshot is being received or loaded.
  bool busy() const { return arriving_.load() != 0 || loading_.load(); }

 private:
  class ArrivalSink;
  using Done = transport::SnapshotSink::Done;
  struct Arrival {
    uint64_t number = 0;
    raft::Message message;
    transport::SnapshotFormat form{};
  };
  bool Wanted(const Arrival& arrival) const;
  // ---- Jobs that run on the pool
  Status Write(const Arrival& arrival, const std::vector<Buffer>& chunks);
  Status EnsureFreeSpace(const Arrival& arrival, uint64_t bytes) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  StatusOr<std::unique_ptr<PreparedStore>> FinishStore(const Arrival& arrival);
  void Install(const Arrival& arrival, Done done);
  void Discard(uint64_t number);

  const Context& c_;
  ReplicationHost& host_;
  RaftDriver& driver_;
  StoreRegistry& stores_;
  const PrepareParams prepare_;
  // ---- Used only on the peer thread
  uint64_t last_number_ = 0;
  // ---- Shared between threads
  std::atomic<MonoTime> heard_at_{MonoTime{0}};
  std::atomic<int> writes_pending_{0};
  // The sequence number of the snapshot that is being received, or 0 if there is none. A new
  // snapshot can supersede a stalled one, and the jobs of the stalled snapshot detect that by this
  // number.
  std::atomic<uint64_t> arriving_{0};
  // True from the arrival of a snapshot's last byte until RaftDriver has decided whether to install
  // that snapshot.
  std::atomic<bool> loading_{false};
  // ---- Used only by jobs on the worker pool. A job holds `mu_` even while it does disk I/O.
  Mutex mu_;
  // Bytes imported since `heard_at_`, the time of the transfer's last progress, was updated. The
  // next update happens when this count reaches kProgressBytes. A transfer that only trickles in
  // therefore counts as stalled.
  uint64_t fed_bytes_ ABSL_GUARDED_BY(mu_) = 0;
  // Bytes of the current snapshot imported so far.
  uint64_t received_bytes_ ABSL_GUARDED_BY(mu_) = 0;
  // The size in bytes of this member's damaged or diverged old store when the current snapshot
  // began to arrive, or 0 if there is no such store. EnsureFreeSpace() uses it to decide how far to
  // truncate that store.
  uint64_t faulty_bytes_ ABSL_GUARDED_BY(mu_) = 0;
  // The free disk space when the snapshot began to arrive.
  int64_t free_before_ ABSL_GUARDED_BY(mu_) = 0;
  // The index of the last snapshot that did not fit on the disk. See EnsureFreeSpace().
  uint64_t last_without_space_ ABSL_GUARDED_BY(mu_) = 0;
  // The sequence number (Arrival::number) of the snapshot that `store_` is built from. Data with a
  // different number belongs to a new snapshot, which needs a new store.
  uint64_t begun_ ABSL_GUARDED_BY(mu_) = 0;
  // The store that is being built from the arriving snapshot. Unset if this member does not need
  // the snapshot's data.
  std::optional<ArrivingStore> store_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
