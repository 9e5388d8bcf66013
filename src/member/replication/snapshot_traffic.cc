#include "member/replication/snapshot_traffic.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/failpoint.h"
#include "base/common/log.h"
#include "member/replication/message_extension.h"
#include "member/replication/snapshot_file.h"

namespace mainstay::member {
namespace {

// Returns the replication status of `peer`, or null if `peer` was removed or this member is no
// longer the leader.
const raft::PeerStatus* FindFollower(const raft::CoreStatus& status, MemberId peer) {
  const auto at = std::ranges::find(status.peers, peer, &raft::PeerStatus::id);
  return at == status.peers.end() ? nullptr : &*at;
}

}  // namespace

bool SnapshotTraffic::RunOutgoing(Index applied) {
  outgoing_.Drain([this](OutgoingSnapshot& snapshot) { early_.push_back(std::move(snapshot)); });
  const size_t waiting = early_.size();
  for (OutgoingSnapshot& snapshot : std::exchange(early_, {})) {
    if (snapshot.meta.index <= applied) {
      Offer(std::move(snapshot));
    } else {
      early_.push_back(std::move(snapshot));
    }
  }
  return early_.size() < waiting;
}

// Sends a snapshot to a peer that must replace its damaged or diverged store (see
// member/repair/store_repair.h). The peer's Raft log is intact, so the Raft core would never send
// it a snapshot. This function therefore bypasses the core and uses the transport directly.
void SnapshotTraffic::SendOutsideRaft(OutgoingSnapshot snapshot) {
  raft::Message message;
  message.type = raft::MessageType::kSnap;
  message.to = snapshot.peer;
  // Leave `message.term` at 0. This message is not part of the Raft protocol, and its sender need
  // not be the leader. The sender's term travels in the extension instead.
  MessageExtension extension;
  extension.set_sender_term(c_.core.term().value());
  message.extension = wire::Serialize(extension);
  message.from = c_.self;
  message.snapshot = raft::Snapshot{.meta = snapshot.meta};
  MS_LOG(kInfo, "sending a snapshot to replace the faulty store of another member")
      .Hex("to", snapshot.peer.value())
      .Unsigned("snapshot-index", snapshot.meta.index.value());
  c_.peers.SendSnapshot(std::move(message), std::move(snapshot.source));
}

void SnapshotTraffic::Offer(OutgoingSnapshot snapshot) {
  if (snapshot.store_only) {
    return SendOutsideRaft(std::move(snapshot));
  }
  const MemberId peer = snapshot.peer;
  const raft::CoreStatus status = c_.core.GetStatus();
  const raft::PeerStatus* const at = FindFollower(status, peer);
  if (at == nullptr || sources_.contains(peer)) {
    // Drop the snapshot if `peer` is no longer a follower of this member. Also drop it if another
    // snapshot for `peer` is waiting in `sources_`. Replacing that data would send it with the
    // other snapshot's Raft message.
    return;
  }
  // A match index of 0 says nothing about the follower's log, because every new leader starts with
  // it. If the WAL could not be read, the log only seems to suffice, and replication would fail at
  // the same entry again and again.
  const bool log_suffices = at->match > Index(0) && at->match >= status.compacted.index;
  if (log_suffices && !unreadable_for_.erase(peer)) {
    // The snapshot is no longer needed, because the Raft log holds all entries that the follower
    // lacks. Report the snapshot as not sent, so that normal replication resumes.
    return c_.core.ReportSnapshot(peer, false);
  }
  sources_[peer] = std::move(snapshot.source);
  catching_up_[peer] = std::move(snapshot.need);
  // Tick() does not update this while no follower catches up. With an old value, the follower could
  // count as caught up at once.
  commit_at_last_tick_ = status.commit;
  c_.core.SendSnapshot(peer, {snapshot.meta, snapshot.data});
}

void SnapshotTraffic::Tick(MonoTime now) {
  if (catching_up_.empty()) {
    return;
  }
  const raft::CoreStatus status = c_.core.GetStatus();
  std::erase_if(catching_up_, [&](const auto& follower) {
    const raft::PeerStatus* const at = FindFollower(status, follower.first);
    FollowerProgress& need = *follower.second;
    // Progress lets SnapshotSender release the WAL up to there, and keep the rest for longer.
    if (at != nullptr && at->match.value() > need.log_from.load()) {
      need.log_from.store(at->match.value());
      need.progress_at.store(now);
    }
    // Under load, even a healthy follower can always be just behind the current commit index. So it
    // has caught up once it has what was committed a tick ago.
    return at == nullptr || at->match >= commit_at_last_tick_;
  });
  commit_at_last_tick_ = status.commit;
}

void SnapshotTraffic::SendSnapshots(std::vector<raft::Message>* messages) {
  std::erase_if(*messages, [this](raft::Message& message) {
    if (message.type != raft::MessageType::kSnap) {
      return false;
    }
    const auto source = sources_.find(message.to);
    MS_CHECK(source != sources_.end());  // I1 in snapshot_traffic.h
    MS_LOG(kInfo, "sending a snapshot")
        .Hex("to", message.to.value())
        .Unsigned("snapshot-index", message.snapshot->meta.index.value());
    c_.peers.SendSnapshot(std::move(message), std::move(source->second));
    sources_.erase(source);
    return true;
  });
}

bool SnapshotTraffic::RunIncoming() {
  return incoming_.Drain([this](IncomingSnapshot& incoming) { Step(incoming); });
}

void SnapshotTraffic::Step(IncomingSnapshot& incoming) {
  // Process the Raft core's pending output before passing it the snapshot. Otherwise older Raft
  // entries could be queued in the same WalItem as the snapshot. The wal thread installs an item's
  // snapshot first, so it would append those older entries after the snapshot.
  handle_output_();
  raft::Message& message = incoming.message;
  // Loading a received snapshot takes time, and the leader may have changed meanwhile. In that
  // case, rewrite the snapshot's message as if the new leader had sent it. The Raft core would
  // otherwise ignore the message because of its old term. The rewrite is safe, because a snapshot
  // holds only committed state. It needs a known leader other than this member, because the core
  // would take the sender for the leader, and drops messages from itself.
  if (message.term < c_.core.term() && c_.core.leader() != raft::kNoMember &&
      c_.core.leader() != c_.self) {
    message.term = c_.core.term();
    message.from = c_.core.leader();
  }
  // A snapshot without a term replaces a faulty store (SendOutsideRaft()). SwitchStore() accepts it
  // only if its last entry is known to be committed, and there may be no leader to say so. The
  // sender has applied that entry, which proves it just as well. The core needs the sender's term
  // for that, because the leader of an earlier term may lack the entry. Only a member that waits
  // for a store takes this shortcut, since any other can wait for a leader.
  if (const Term sender_term(ExtensionOf(message).sender_term());
      message.term == Term(0) && sender_term != Term(0) && c_.shared.repair.apply_stopped()) {
    c_.core.ReportApplied(message.snapshot->meta.id(), sender_term);
  }
  // If the core accepts the snapshot, its output calls OnAccepted(), which takes `offered_`. A
  // store that is still there afterward replaces a faulty one, or is returned for deletion.
  offered_ = std::move(incoming.prepared);
  c_.core.Step(std::move(message));
  handle_output_();
  incoming.prepared = std::exchange(offered_, nullptr);
  if (!SwitchStore(incoming)) {
    incoming.decided(std::move(incoming.prepared));
  }
}

WalItem::Install SnapshotTraffic::OnAccepted(const raft::SnapshotMeta& meta, uint64_t seq) {
  MS_CHECK(offered_ != nullptr && offered_->meta.id() == meta.id());
  c_.conf_state = meta.conf_state;
  WalItem::Install install{offered_->meta, offered_->dir};
  installing_.push_back({seq, std::move(offered_)});
  return install;
}

void SnapshotTraffic::OnPersisted(uint64_t seq) {
  while (!installing_.empty() && installing_.front().seq <= seq) {
    MS_FAILPOINT(raftBeforeApplySnap);
    PassToApply(std::move(installing_.front().prepared));
    MS_FAILPOINT(raftAfterApplySnap);
    installing_.pop_front();
  }
}

// Starts replacing this member's damaged or diverged store with the store built from the snapshot
// `incoming`. The Raft core has ignored that snapshot, because this member's Raft log is not
// behind. Returns true if the replacement has started. Returns false in these cases:
//   - The applier has not stopped to wait for a new store (kParked). It could otherwise move past
//     the snapshot's index.
//   - Another snapshot is being installed. That one replaces the faulty store too, and this one
//     could then replace it with older data.
//   - The snapshot's last entry is not a committed entry of the Raft log, or is older than the
//     applied index (see raft::Core::FitsStore()). The log could not continue from that store.
bool SnapshotTraffic::SwitchStore(IncomingSnapshot& incoming) {
  const bool another_comes =
      !installing_.empty() || c_.shared.installs.load(std::memory_order_acquire) != installs_sent_;
  const bool awaits_store = c_.shared.repair.store() == StorePhase::kParked && !another_comes;
  if (incoming.prepared == nullptr || !awaits_store ||
      !c_.core.FitsStore(incoming.prepared->meta)) {
    return false;
  }
  WalItem item;
  // The `true` is `keeps_log`. The log may hold acknowledged entries beyond the snapshot, and
  // discarding them could lose committed writes.
  item.install = WalItem::Install{incoming.prepared->meta, incoming.prepared->dir, true};
  c_.shared.repair.Advance(RepairEvent::kStoreLoaded);
  switching_ = std::move(incoming);
  c_.shared.wal_queue.Push(std::move(item));
  c_.shared.wal.Wake();
  return true;
}

bool SnapshotTraffic::FinishSwitch() {
  // Wait for the wal thread (I2 in snapshot_traffic.h). Otherwise a restart would return to the
  // faulty store after the member has served from the new one.
  if (!switching_ || c_.shared.repair.store() != StorePhase::kSwitched) {
    return false;
  }
  IncomingSnapshot done = *std::exchange(switching_, std::nullopt);
  const raft::SnapshotMeta& meta = done.prepared->meta;
  // Tell the Raft core that the store now includes all entries up to the snapshot's index. This
  // call requires that the snapshot matches the Raft log, which SwitchStore() checked earlier. That
  // check still holds, because no entry was applied and no other snapshot arrived since.
  c_.core.AdoptStore(meta);
  c_.conf_state = meta.conf_state;
  PassToApply(std::move(done.prepared));
  done.decided(nullptr);
  return true;
}

void SnapshotTraffic::PassToApply(std::shared_ptr<PreparedStore> prepared) {
  ApplyItem& item = c_.to_apply.emplace_back();
  item.kind = ApplyItem::Kind::kInstall;
  item.prepared = std::move(prepared);
  ++installs_sent_;
}

}  // namespace mainstay::member
