// SnapshotTraffic passes outgoing and incoming snapshots through the Raft core. The core sees only
// a snapshot's metadata. This class holds the matching data: the stream to send, or the store that
// was built from a received snapshot.
//
// Role        Outgoing snapshots pass from SnapshotSender to the transport. Incoming snapshots pass
//             from SnapshotReceiver to the wal thread and then to the apply thread.
// Invariants  I1 When the core sends a snapshot message, this class has the data to send with it.
//                When the core accepts a snapshot, this class has the store that was built from it.
//             I2 The applier gets a store only after the wal thread has made it the current store
//                on disk.
// Threads     Any thread may call Send() and Install(). The other methods run on the raft thread.
// Limits      There is at most one outgoing snapshot for each member, and one incoming snapshot.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "member/replication/driver_context.h"

namespace mainstay::member {

// The progress of a follower that catches up from a snapshot. SnapshotSender uses it to decide how
// much of the WAL to retain. Any thread may access the fields.
struct FollowerProgress {
  // The follower needs the Raft log from this index on.
  std::atomic<uint64_t> log_from{0};
  std::atomic<uint64_t> snapshot_bytes{0};
  std::atomic<uint64_t> wal_bytes{0};  // How much the WAL has grown since the snapshot.
  std::atomic<bool> in_flight{true};   // True while the snapshot is still being prepared or sent.
  // The last time at which the follower received snapshot data, or acknowledged entries that come
  // after the snapshot.
  std::atomic<MonoTime> progress_at{MonoTime{0}};
};

// A snapshot that is ready to be sent to another member.
struct OutgoingSnapshot {
  MemberId peer;
  raft::SnapshotMeta meta;
  // True if the receiver has an intact Raft log and only needs to replace its unusable store. The
  // snapshot is then sent outside the Raft protocol, and log replication to the receiver is not
  // paused.
  bool store_only = false;
  std::shared_ptr<FollowerProgress> need;
  transport::SnapshotSource source{};
  Buffer data{};  // The data field of the Raft snapshot message.
};

class SnapshotTraffic {
 public:
  // `handle_output` is a callback that processes all pending output of the Raft core.
  SnapshotTraffic(DriverContext& context, std::function<void()> handle_output)
      : c_(context), handle_output_(std::move(handle_output)) {}

  // ---- Outgoing snapshots
  //
  // Queues a snapshot for the next RunOutgoing().
  void Send(OutgoingSnapshot snapshot) { outgoing_.Post(std::move(snapshot)); }
  // Passes the queued snapshots to the Raft core for sending. Returns true if any snapshot left the
  // queue. `applied` is the applied index as the core knows it, which lags behind the store. The
  // core cannot send a snapshot with a higher index, so such a snapshot stays queued.
  bool RunOutgoing(Index applied);
  // Removes each kSnap message from `messages` and sends it together with its snapshot data.
  void SendSnapshots(std::vector<raft::Message>* messages);
  // Drops the data of any snapshot that was offered to the Raft core but not sent, because the
  // follower no longer needed it. RaftDriver calls this at the end of each RunOnce().
  void EndRound() { sources_.clear(); }
  // Updates the FollowerProgress of each follower that was sent a snapshot, and stops tracking the
  // followers that have caught up.
  void Tick(MonoTime now);
  // Records that the Raft entries that `peer` needs could not be read from the WAL. The peer is
  // then sent a snapshot, even though those entries have not been compacted.
  void OnLogUnreadable(MemberId peer) { unreadable_for_.insert(peer); }

  // ---- Incoming snapshots
  //
  // Queues a received snapshot for the next RunIncoming().
  void Install(IncomingSnapshot snapshot) { incoming_.Post(std::move(snapshot)); }
  // Passes the queued snapshots to the Raft core. Returns true if there were any.
  bool RunIncoming();
  // Called when the Raft core has accepted a received snapshot. Returns the instruction that makes
  // the wal thread install the snapshot. The caller must attach the instruction to the WAL write
  // (WalItem) whose sequence number is `seq`.
  WalItem::Install OnAccepted(const raft::SnapshotMeta& meta, uint64_t seq);
  // Called when the wal thread has persisted all WalItems up to sequence number `seq`. If any of
  // those items installed a snapshot, this method hands the snapshot's store to the applier.
  void OnPersisted(uint64_t seq);
  // Finishes what SwitchStore() started: the replacement of a damaged or diverged store. Once the
  // wal thread has switched to the new store on disk, this method hands that store to the applier.
  // Returns true if it did so.
  bool FinishSwitch();

 private:
  struct Installing {
    uint64_t seq;
    std::shared_ptr<PreparedStore> prepared;
  };
  void Offer(OutgoingSnapshot snapshot);
  void SendOutsideRaft(OutgoingSnapshot snapshot);
  void Step(IncomingSnapshot& incoming);
  bool SwitchStore(IncomingSnapshot& incoming);
  void PassToApply(std::shared_ptr<PreparedStore> prepared);

  DriverContext& c_;
  const std::function<void()> handle_output_;
  Inbox<OutgoingSnapshot> outgoing_{c_};
  // Outgoing snapshots that cannot be sent yet. The Raft core sends a snapshot only once it knows
  // that the snapshot's index has been applied, and it learns that with a short delay.
  std::vector<OutgoingSnapshot> early_;
  std::map<MemberId, transport::SnapshotSource> sources_;
  std::map<MemberId, std::shared_ptr<FollowerProgress>> catching_up_;
  Index commit_at_last_tick_{};
  std::set<MemberId> unreadable_for_;
  Inbox<IncomingSnapshot> incoming_{c_};
  // The store built from a received snapshot. It is set only while the Raft core decides whether to
  // accept that snapshot.
  std::shared_ptr<PreparedStore> offered_;
  // Stores built from snapshots that the Raft core has accepted. Each waits here until the wal
  // thread has recorded it on disk as the current store.
  std::deque<Installing> installing_;
  // The received snapshot that is replacing this member's damaged or diverged store. It is set from
  // SwitchStore() until FinishSwitch(). Unlike a normal Raft snapshot, it leaves the WAL unchanged.
  std::optional<IncomingSnapshot> switching_;
  // The number of received snapshots that were passed to the applier. While it exceeds
  // SharedState::installs, the applier is still installing one.
  uint64_t installs_sent_ = 0;
};

}  // namespace mainstay::member
