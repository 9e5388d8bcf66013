// server::SnapshotTraffic: snapshots on their way through the core. The core sees only their
// metadata; this class keeps the image or the loaded store that belongs to each.
//
// Role        Between SnapshotSender and the links, and between SnapshotReceiver and "wal" and "apply".
// Invariants  I1 each kSnap that leaves the core has its image, and each snapshot that the core
//                accepts has its store.
//             I2 "apply" gets a store only after "wal" has made it the current one on disk.
// Threads     Send(), Install(): any. All else: "raft".
// Limits      One outgoing snapshot for each member, and one incoming at a time.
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

// What a follower that gets an image needs of the log. Any thread.
struct FollowerNeed {
  std::atomic<uint64_t> log_from{0};
  std::atomic<uint64_t> image_bytes{0};
  std::atomic<bool> on_way{true};  // the image still exists
  std::atomic<MonoTime> moved_at{
      MonoTime{0}};  // when it last took bytes of it, or entries behind it
};

// An image for a follower, ready to be sent.
struct OutgoingSnapshot {
  MemberId peer;
  raft::SnapshotMeta meta;
  // For a member whose log is whole: sent beside the protocol, which goes on with it meanwhile.
  bool store_only = false;
  std::shared_ptr<FollowerNeed> need;
  transport::OutgoingImage image{};
  Buffer data{};  // for the Raft message
};

class SnapshotTraffic {
 public:
  // `handle_output` carries out everything that the core has produced.
  SnapshotTraffic(DriverContext& context, std::function<void()> handle_output)
      : c_(context), handle_output_(std::move(handle_output)) {}

  // ---- outgoing
  void Send(OutgoingSnapshot snapshot) { outgoing_.Post(std::move(snapshot)); }
  // Offers the core the images that are not ahead of its `applied` index. True if there were any.
  bool RunOutgoing(Index applied);
  // Takes each kSnap out of `messages` and sends it with its image.
  void SendImages(std::vector<raft::Message>* messages);
  // Drops the images that the core did not send.
  void EndRound() { images_.clear(); }
  // Notes how far the followers that got an image have come, until they have caught up.
  void Tick(MonoTime now);
  // The log cannot be read back for `peer`, although it reaches far enough.
  void OnLogUnreadable(MemberId peer) { unreadable_for_.insert(peer); }

  // ---- incoming
  void Install(IncomingSnapshot snapshot) { incoming_.Post(std::move(snapshot)); }
  bool RunIncoming();
  // The core has accepted the snapshot. Returns what "wal" must do for it in its write `seq`.
  WalItem::Install OnAccepted(const raft::SnapshotMeta& meta, uint64_t seq);
  void OnPersisted(uint64_t seq);
  // Completes the replacement of a faulty store once "wal" has switched to it. True if it did.
  bool FinishSwitch();

 private:
  struct Installing {
    uint64_t seq;
    std::shared_ptr<PreparedStore> prepared;
  };
  void Offer(OutgoingSnapshot snapshot);
  void SendBesideLog(OutgoingSnapshot snapshot);
  void Step(IncomingSnapshot& incoming);
  bool SwitchStore(IncomingSnapshot& incoming);
  void PassToApply(std::shared_ptr<PreparedStore> prepared);

  DriverContext& c_;
  const std::function<void()> handle_output_;
  Inbox<OutgoingSnapshot> outgoing_{c_};
  std::vector<OutgoingSnapshot> early_;  // ahead of the core's applied index
  std::map<MemberId, transport::OutgoingImage> images_;
  std::map<MemberId, std::shared_ptr<FollowerNeed>> catching_up_;
  Index commit_at_last_tick_{};
  std::set<MemberId> unreadable_for_;
  Inbox<IncomingSnapshot> incoming_{c_};
  std::shared_ptr<PreparedStore> offered_;     // while the core decides
  std::deque<Installing> installing_;          // until the log restarts after them
  std::optional<IncomingSnapshot> switching_;  // replaces a faulty store, while the log stays
  uint64_t installs_sent_ = 0;                 // to "apply"
};

}  // namespace mainstay::server
