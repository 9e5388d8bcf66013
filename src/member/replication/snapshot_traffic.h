// SnapshotTraffic passes outgoing and incoming snapshots through the Raft core. The core sees only
// a snapshot's metadata. This class holds the matching data: the stream to send, or the store that
// was built from a received snapshot.
//
// Role        Outgoing snapshots pass from SnapshotSender to the transport. Incoming snapshots pass
//             from SnapshotReceiver to the wal thread and then to the apply thread.
// Invariants  I1 Every kSnap message from the core has its snapshot data, and every snapshot that
//                the core accepts has its prepared store.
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

namespace mainstay::server {

// The progress of a follower that catches up from a snapshot. SnapshotSender uses it to decide how
// much of the WAL to retain. Any thread may access the fields.
struct FollowerProgress {
  // The follower needs the Raft log from this index on.
  std::atomic<uint64_t> log_from{0};
  std::atomic<uint64_t> snapshot_bytes{0};
  std::atomic<bool> in_flight{true};  // True until the snapshot's streams are destroyed.
  // When the follower last received snapshot data or acknowledged later entries.
  std::atomic<MonoTime> progress_at{MonoTime{0}};
};

// A snapshot that is ready to be sent to another member.
struct OutgoingSnapshot {
  MemberId peer;
  raft::SnapshotMeta meta;
  // True if the receiver has its Raft log and needs only a store. The snapshot is then sent outside
  // the Raft protocol, and replication to the receiver continues meanwhile.
  bool store_only = false;
  std::shared_ptr<FollowerProgress> need;
  transport::SnapshotSource source{};
  Buffer data{};  // The data field of the Raft snapshot message.
};

class SnapshotTraffic {
 public:
  // `handle_output` must carry out all pending output of the Raft core.
  SnapshotTraffic(DriverContext& context, std::function<void()> handle_output)
      : c_(context), handle_output_(std::move(handle_output)) {}

  // ---- Outgoing snapshots
  //
  // Queues a snapshot for the next RunOutgoing().
  void Send(OutgoingSnapshot snapshot) { outgoing_.Post(std::move(snapshot)); }
  // Passes the queued snapshots to the Raft core for sending. A snapshot stays queued while its
  // index is beyond `applied`, the applied index that the core knows of. Returns true if any
  // snapshot left the queue.
  bool RunOutgoing(Index applied);
  // Removes each kSnap message from `messages` and sends it together with its snapshot data.
  void SendSnapshots(std::vector<raft::Message>* messages);
  // Drops the data of the snapshots that the Raft core chose not to send. RaftDriver calls this at
  // the end of each RunOnce().
  void EndRound() { sources_.clear(); }
  // Updates the FollowerProgress of each follower that was sent a snapshot, and stops tracking the
  // followers that have caught up.
  void Tick(MonoTime now);
  // Records that the entries for `peer` could not be read from the WAL. The peer then gets a
  // snapshot even if its next entry has not been compacted.
  void OnLogUnreadable(MemberId peer) { unreadable_for_.insert(peer); }

  // ---- Incoming snapshots
  //
  // Queues a received snapshot for the next RunIncoming().
  void Install(IncomingSnapshot snapshot) { incoming_.Post(std::move(snapshot)); }
  // Passes the queued snapshots to the Raft core. Returns true if there were any.
  bool RunIncoming();
  // Called when the Raft core has accepted a received snapshot. Returns the instruction that makes
  // the wal thread install the snapshot. `seq` is the sequence number of the WalItem that will
  // carry that instruction.
  WalItem::Install OnAccepted(const raft::SnapshotMeta& meta, uint64_t seq);
  // Called when the wal thread has persisted all WalItems up to sequence number `seq`. Passes the
  // stores that those items installed to the applier.
  void OnPersisted(uint64_t seq);
  // Completes the replacement of a faulty store once the wal thread has made the new store current.
  // Returns true if it completed a replacement.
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
  // Outgoing snapshots that must wait until the Raft core's applied index has reached their index.
  std::vector<OutgoingSnapshot> early_;
  std::map<MemberId, transport::SnapshotSource> sources_;
  std::map<MemberId, std::shared_ptr<FollowerProgress>> catching_up_;
  Index commit_at_last_tick_{};
  std::set<MemberId> unreadable_for_;
  Inbox<IncomingSnapshot> incoming_{c_};
  // The store built from a received snapshot. It is set only while the Raft core decides whether to
  // accept that snapshot.
  std::shared_ptr<PreparedStore> offered_;
  // Stores that the Raft core has accepted and that the wal thread has not yet made current on
  // disk.
  std::deque<Installing> installing_;
  // The received snapshot that is replacing a faulty store, from SwitchStore() until
  // FinishSwitch(). Unlike a normal Raft snapshot, it leaves the WAL unchanged.
  std::optional<IncomingSnapshot> switching_;
  uint64_t installs_sent_ = 0;  // Number of stores passed to the applier.
};

}  // namespace mainstay::server
