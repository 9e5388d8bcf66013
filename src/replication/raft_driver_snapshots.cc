// What is read back for those that are behind: snapshots both ways, and old entries of the log.
#include <algorithm>
#include <utility>

#include "common/check.h"
#include "common/log.h"
#include "replication/raft_driver.h"
#include "replication/snapshot_image.h"

namespace mainstay::server {

bool RaftDriver::DrainOutgoing() {
  std::vector<OutgoingSnapshot> ready;
  outgoing_.PopAll(&ready);
  std::move(outgoing_early_.begin(), outgoing_early_.end(), std::back_inserter(ready));
  outgoing_early_.clear();
  bool any = false;
  for (OutgoingSnapshot& snapshot : ready) {
    if (snapshot.meta.index.value() > last_applied_) {
      outgoing_early_.push_back(std::move(snapshot));  // apply wakes this task
      continue;
    }
    Offer(snapshot);
    any = true;
  }
  return any;
}

// To a member that lost its store alone (store_repair.h): for the protocol it lacks nothing. Good
// also if another one leads by now.
void RaftDriver::SendBesideLog(const OutgoingSnapshot& snapshot) {
  for (const MemberId peer : snapshot.peers) {
    raft::Message message;
    message.type = raft::MessageType::kSnap;
    message.to = peer;
    message.from = self_;  // without a term: the sender need not be the leader
    message.snapshot = raft::Snapshot{.meta = snapshot.meta};
    MS_LOG(kInfo, "sending a store to a member that lost its own")
        .Hex("to", peer.value())
        .Unsigned("snapshot-index", snapshot.meta.index.value());
    peers_->SendSnapshot(std::move(message), snapshot.image);
  }
}

void RaftDriver::Offer(const OutgoingSnapshot& snapshot) {
  if (snapshot.store_only) {
    return SendBesideLog(snapshot);
  }
  const raft::CoreStatus status = core_.GetStatus();
  for (const MemberId peer : snapshot.peers) {
    const auto at = std::find_if(status.peers.begin(), status.peers.end(),
                                 [&](const raft::PeerStatus& p) { return p.id == peer; });
    if (at == status.peers.end()) {
      continue;  // not a member any more, or this one does not lead any more
    }
    const bool log_will_do =
        at->match > Index(0) && at->match >= status.compacted.index && !unreadable_for_.erase(peer);
    if (log_will_do) {
      core_.ReportSnapshot(peer, false);  // it caught up while the image was made
      continue;
    }
    images_[peer] = snapshot.image;
    core_.SendSnapshot(peer, {.meta = snapshot.meta});
  }
}

bool RaftDriver::DrainIncoming() {
  std::vector<IncomingSnapshot> arrived;
  if (!incoming_.PopAll(&arrived)) {
    return false;
  }
  for (IncomingSnapshot& incoming : arrived) {
    Install(incoming);
  }
  return true;
}

void RaftDriver::Install(IncomingSnapshot& incoming) {
  // What came before must not go out together with the snapshot.
  while (core_.HasOutput()) {
    HandleOutput(core_.TakeOutput());
  }
  raft::Message& message = incoming.message;
  // Loading took a while, and the sender may have been replaced. What it sent is committed all the
  // same: it is taken as if the present leader had sent it.
  if (message.term < core_.term() && core_.leader() != raft::kNoMember && core_.leader() != self_) {
    message.term = core_.term();
    message.from = core_.leader();
  }
  offered_ = std::move(incoming.prepared);
  core_.Step(std::move(message));
  while (core_.HasOutput()) {
    HandleOutput(core_.TakeOutput());
  }
  incoming.prepared = std::exchange(offered_, nullptr);
  if (!SwitchStore(incoming)) {
    incoming.decided(std::move(incoming.prepared));
  }
}

// The core does not need it: the log holds all of it. But apply may, unless it is about to get one.
bool RaftDriver::SwitchStore(IncomingSnapshot& incoming) {
  const bool another_comes =
      !installing_.empty() || shared_.installs.load(std::memory_order_acquire) != installs_sent_;
  if (incoming.prepared == nullptr || another_comes ||
      shared_.repair.store() != StorePhase::kParked || !core_.FitsStore(incoming.prepared->meta)) {
    return false;
  }
  WalItem item;
  item.install = WalItem::Install{incoming.prepared->meta, incoming.prepared->dir, true};
  shared_.repair.Advance(RepairEvent::kStoreLoaded);
  switching_ = std::move(incoming);
  wal_.Push(std::move(item));
  shared_.wal.Wake();
  return true;
}

bool RaftDriver::FinishSwitch() {
  if (!switching_ || shared_.repair.store() != StorePhase::kSwitched) {
    return false;
  }
  IncomingSnapshot done = *std::exchange(switching_, std::nullopt);
  const raft::SnapshotMeta& meta = done.prepared->meta;
  core_.AdoptStore(
      meta);  // it still fits: apply stands still, and no other snapshot came meanwhile
  conf_state_ = meta.conf_state;
  InstallBehind(std::move(done.prepared));
  done.decided(nullptr);
  return true;
}

void RaftDriver::InstallBehind(std::shared_ptr<PreparedStore> prepared) {
  ApplyItem item;
  item.kind = ApplyItem::Kind::kInstall;
  item.prepared = std::move(prepared);
  to_apply_.push_back(std::move(item));
  ++installs_sent_;
}

// ---- old log

void RaftDriver::ReadLog(const raft::LogRequest& request) {
  const bool taken = pool_.TrySubmit([this, request] {
    log_reads_.Push({request, log_.Read(request.first, request.end, request.bytes_max)});
    shared_.raft.Wake();
  });
  if (!taken) {
    log_reads_refused_.push_back(request);
  }
}

bool RaftDriver::DrainLogReads() {
  std::vector<LogRead> reads;
  if (!log_reads_.PopAll(&reads)) {
    return false;
  }
  for (LogRead& read : reads) {
    if (read.entries.ok()) {
      core_.LogRead(read.request, *std::move(read.entries));
    } else if (read.request.reader == self_ &&
               read.request.first <= core_.GetStatus().compacted.index) {
      core_.LogRead(read.request, {});  // a snapshot has replaced the log meanwhile
    } else if (read.request.reader == self_) {
      // Committed, persisted and not there: this member cannot go on.
      shared_.fatal.Raise(read.entries.status());
    } else {
      unreadable_for_.insert(read.request.reader);
      core_.LogRead(read.request, {});  // the follower gets a snapshot instead
    }
  }
  return true;
}

}  // namespace mainstay::server
