#include "replication/snapshot_sender.h"

#include <algorithm>
#include <utility>

#include "common/log.h"
#include "replication/snapshot_image.h"

namespace mainstay::server {
namespace {

// Once may be the link's fault.
constexpr int kFailuresMax = 2;

// A member ignores a snapshot whose configuration does not contain it, as etcd's members do.
bool Names(const raft::ConfState& conf, MemberId peer) {
  const auto in = [peer](const std::vector<MemberId>& ids) {
    return std::find(ids.begin(), ids.end(), peer) != ids.end();
  };
  return in(conf.voters) || in(conf.learners) || in(conf.voters_outgoing);
}

}  // namespace

void SnapshotSender::Request(MemberId peer) {
  std::optional<OutgoingSnapshot> ready;
  {
    MutexLock lock(mu_);
    const MonoTime now = p_.clock.Now();
    DropOldImage(now);
    if (const auto retry = retries_.find(peer); retry != retries_.end() && now < retry->second.at) {
      p_.driver.Report({PeerReport::Kind::kSnapshotFailed, peer});  // the core asks again soon
      return;
    }
    if (image_ && image_->file != nullptr && Names(image_->meta.conf_state, peer)) {
      ready = OutgoingSnapshot{{peer}, image_->meta, image_->file, false, image_->data};
    } else {
      waiting_.push_back(peer);
      if (std::exchange(making_, true)) {
        return;
      }
    }
  }
  SendOrMake(std::move(ready));
}

void SnapshotSender::RequestStore(MemberId peer, Index at) {
  std::optional<OutgoingSnapshot> ready;
  {
    MutexLock lock(mu_);
    const MonoTime now = p_.clock.Now();
    DropOldImage(now);
    const auto retry = retries_.find(peer);
    if (stores_on_way_.contains(peer) || (retry != retries_.end() && now < retry->second.at)) {
      return;
    }
    if (image_ && image_->file != nullptr && image_->meta.index >= at &&
        Names(image_->meta.conf_state, peer)) {
      ready = OutgoingSnapshot{{peer}, image_->meta, image_->file, true};
      stores_on_way_.insert(peer);
    } else {
      if (std::find(waiting_for_store_.begin(), waiting_for_store_.end(), peer) ==
          waiting_for_store_.end()) {
        waiting_for_store_.push_back(peer);
      }
      if (std::exchange(making_, true)) {
        return;
      }
    }
  }
  SendOrMake(std::move(ready));
}

void SnapshotSender::SendOrMake(std::optional<OutgoingSnapshot> ready) {
  if (ready) {
    p_.driver.snapshots().Send(*std::move(ready));
  } else if (!p_.pool.TrySubmit([this] { Make(); })) {
    Finish(ResourceExhausted("the pool is full"), {}, nullptr);
  }
}

void SnapshotSender::Sent(MemberId peer, bool ok) {
  MutexLock lock(mu_);
  stores_on_way_.erase(peer);
  if (ok) {
    retries_.erase(peer);
    return;
  }
  PutOff(peer, p_.clock.Now());
  if (image_ && image_->file != nullptr && ++image_->failures >= kFailuresMax) {
    image_.reset();
  }
}

void SnapshotSender::PutOff(MemberId peer, MonoTime now) {
  Retry& retry = retries_[peer];
  retry.delay = std::clamp(2 * retry.delay, p_.limits.retry_min, p_.limits.retry_max);
  retry.at = now + retry.delay;
}

void SnapshotSender::Make() {
  const MonoTime start = p_.clock.Now();
  uint64_t number = 0;
  const PinnedState state = p_.pin();
  const raft::SnapshotMeta meta{state.conf_state, state.applied_index, state.applied_term};
  {
    MutexLock lock(mu_);
    // Before the file is there: the log behind it must not go while it is written.
    Image next{meta, nullptr, meta.index, start, start, p_.log_bytes()};
    if (image_) {
      // Of before a member came: others may still install it.
      next.hold_from = std::min(meta.index, image_->hold_from);
      next.pinned_at = image_->pinned_at;
      next.log_bytes = image_->log_bytes;
    }
    image_ = std::move(next);
    number = ++made_;
  }
  auto file = std::make_shared<SpooledFile>(
      p_.files, p_.spool_dir + "/out-" + std::to_string(number) + ".snap.db");
  const StatusOr<Buffer> data = SnapshotData(state);
  Status status = data.ok() ? ExportSnapshot(state, p_.files, file->path()) : data.status();
  if (status.ok()) {
    MS_LOG(kInfo, "made a snapshot for followers that lag too far behind")
        .Unsigned("snapshot-index", meta.index.value())
        .Unsigned("snapshot-term", meta.term.value())
        .Duration("took", p_.clock.Now() - start);
  }
  Finish(std::move(status), {meta, data.value_or(Buffer())}, std::move(file));
}

void SnapshotSender::Finish(Status status,
                            const raft::Snapshot& made,
                            std::shared_ptr<SpooledFile> file) {
  const raft::SnapshotMeta& meta = made.meta;
  std::vector<MemberId> peers;
  std::vector<MemberId> for_store;
  {
    MutexLock lock(mu_);
    making_ = false;
    peers.swap(waiting_);
    for_store.swap(waiting_for_store_);
    if (!status.ok()) {
      image_.reset();
      for (const MemberId peer : peers) {
        PutOff(peer, p_.clock.Now());
      }
    } else {
      stores_on_way_.insert(for_store.begin(), for_store.end());
      if (image_) {
        image_->file = file;
        image_->data = made.data;
        image_->used_at = p_.clock.Now();
      }
    }
  }
  if (status.ok()) {
    const auto named = std::stable_partition(
        peers.begin(), peers.end(), [&](MemberId peer) { return Names(meta.conf_state, peer); });
    for (auto peer = named; peer != peers.end(); ++peer) {
      p_.driver.Report({PeerReport::Kind::kSnapshotFailed, *peer});  // the core asks again
    }
    peers.erase(named, peers.end());
    if (!for_store.empty()) {
      p_.driver.snapshots().Send({std::move(for_store), meta, file, true});
    }
    p_.driver.snapshots().Send({std::move(peers), meta, std::move(file), false, made.data});
    return;
  }
  MS_LOG(kWarn, "failed to make a snapshot for a follower; it asks again").Error(Message(status));
  for (const MemberId peer : peers) {
    p_.driver.Report({PeerReport::Kind::kSnapshotFailed, peer});
  }
}

void SnapshotSender::DropOldImage(MonoTime now) {
  if (!image_) {
    return;
  }
  if (image_->file == nullptr || image_->file.use_count() > 1) {
    image_->used_at = now;  // made, or on its way
  }
  const bool idle = now - image_->used_at >= p_.limits.after_sent;
  const bool too_long = now - image_->pinned_at >= p_.limits.time_max ||
                        p_.log_bytes() - image_->log_bytes >= p_.limits.log_bytes_max;
  if (idle || too_long) {
    image_.reset();
  }
}

std::optional<Index> SnapshotSender::HoldFrom() {
  MutexLock lock(mu_);
  DropOldImage(p_.clock.Now());
  return image_ ? std::optional(image_->hold_from) : std::nullopt;
}

}  // namespace mainstay::server
