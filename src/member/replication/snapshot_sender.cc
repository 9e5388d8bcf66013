#include "member/replication/snapshot_sender.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "base/env/this_thread.h"
#include "member/replication/snapshot_file.h"
#include "raft/conf_change.h"

namespace mainstay::member {
namespace {

// A follower that is being sent a snapshot will next need the WAL entries after that snapshot, so
// the leader keeps them. They may be deleted if the transfer makes no progress for this long. The
// time is generous, because the scan for a large snapshot's size shows no progress, and the limits
// on bytes below already protect the disk.
constexpr std::chrono::nanoseconds kTransferStallMax = std::chrono::hours(1);
// After a follower has received its snapshot, old WAL entries are kept until it has caught up. They
// are released if the follower makes no progress for this long. That is as long as etcd keeps its
// log after a snapshot. A follower that is down must not hold the WAL forever.
constexpr std::chrono::nanoseconds kCatchUpStallMax = std::chrono::seconds(30);
// Limits on the disk space of the WAL entries that are kept for a follower that catches up from
// a snapshot. The entries may be deleted once the WAL has grown by this many bytes since the
// snapshot:
//   min(kHeldLogBytesMin + 4 * snapshot size, max(kHeldLogBytesMax, snapshot size))
// Without a limit, one slow follower could fill the leader's disk. With too low a limit, the
// follower would need another snapshot as soon as it has installed one. A larger snapshot takes
// longer, so the limit grows with its size. The numbers are round choices between the two risks.
// Beyond 4 GiB, the WAL is kept only while it is smaller than a new snapshot would be.
constexpr uint64_t kHeldLogBytesMin = 256 << 20;
constexpr uint64_t kHeldLogBytesMax = uint64_t{4} << 30;
// Each attempt scans the whole store. A follower that keeps failing, for example because its disk
// is full, must not keep the leader busy with that. The first retry is quick, for a passing error.
// The maximum bounds how long a follower waits once its problem is fixed.
constexpr std::chrono::nanoseconds kSnapshotRetryMin = std::chrono::seconds(1);
constexpr std::chrono::nanoseconds kSnapshotRetryMax = std::chrono::minutes(1);

}  // namespace

void SnapshotSender::Enqueue(SnapshotJob order) {
  {
    MutexLock lock(mu_);
    const bool in_flight = std::ranges::any_of(holds_, [&](const LogHold& hold) {
      return hold.peer == order.peer && hold.need->in_flight.load();
    });
    // A peer with a faulty store keeps asking while its snapshot is on the way, and must not get a
    // second one. The Raft core asks again only after it has given up the previous transfer, so its
    // request must be served (I2).
    if (std::ranges::count(orders_, order) > 0 || (order.store_only && in_flight)) {
      return;
    }
    const auto retry = retries_.find(order.peer);
    if (retry == retries_.end() || !retry->second.Paused(c_.clock.Now())) {
      if (c_.maintenance_pool.TrySubmit([this, order] { Make(order); })) {
        return orders_.push_back(order);
      }
      MS_LOG(kWarn, "postponing a snapshot for a follower because the worker pool is full");
      BackOff(order.peer);
    }
  }
  Refuse(order);
}

// Reports the snapshot as failed, so that the Raft core requests it again later. The core knows
// nothing of a `store_only` snapshot, and would apply the report to a transfer of its own.
void SnapshotSender::Refuse(SnapshotJob order) {
  if (!order.store_only) {
    driver_.Notify({PeerEvent::Kind::kSnapshotFailed, order.peer});
  }
}

void SnapshotSender::Sent(MemberId peer, bool ok) {
  MutexLock lock(mu_);
  if (ok) {
    retries_.erase(peer);
  } else {
    BackOff(peer);
  }
}

void SnapshotSender::BackOff(MemberId peer) {
  retries_.try_emplace(peer, kSnapshotRetryMin, kSnapshotRetryMax)
      .first->second.Failed(c_.clock.Now());
}

void SnapshotSender::Make(SnapshotJob order) {
  StatusOr<OutgoingSnapshot> made = Open(order);
  {
    MutexLock lock(mu_);
    std::erase(orders_, order);
  }
  if (made.ok()) {
    return driver_.snapshots().Send(*std::move(made));
  }
  MS_LOG(kWarn, "failed to create a snapshot for a follower; will retry")
      .Error(Message(made.status()));
  Sent(order.peer, /*ok=*/false);
  Refuse(order);
}

StatusOr<OutgoingSnapshot> SnapshotSender::Open(SnapshotJob order) {
  const MonoTime start = c_.clock.Now();
  const uint64_t cancellations_before = cancellations_->load();
  PinnedState state = host_.PinState();
  OutgoingSnapshot out{.peer = order.peer,
                       .meta = {state.conf_state, state.applied_index, state.applied_term},
                       .store_only = order.store_only,
                       .need = std::make_shared<FollowerProgress>()};
  // As in etcd, a follower ignores a snapshot whose configuration does not include that follower.
  // The whole transfer would be wasted. A `store_only` snapshot does not go through that rule of
  // Raft.
  if (!order.store_only && !raft::IsMember(out.meta.conf_state, order.peer)) {
    return FailedPrecondition("the applied configuration does not include the follower yet");
  }
  out.need->log_from.store(out.meta.index.value());
  out.need->progress_at.store(start);
  // The snapshot's byte streams own this pointer, so its deleter runs however the transfer ends.
  const std::shared_ptr<FollowerProgress> in_flight(
      out.need.get(), [need = out.need, &clock = c_.clock](FollowerProgress*) {
        need->progress_at.store(clock.Now());
        need->in_flight.store(false);
      });
  // Hold the WAL before the long scan below, during which it could otherwise be released.
  {
    MutexLock lock(mu_);
    DropOldHolds();
    holds_.push_back({order.peer, out.need, c_.shared.wal_bytes.load()});
  }
  // etcd 3.6 and older expect their v2 store in the snapshot message.
  MS_ASSIGN_OR_RETURN(out.data, SnapshotData(state));
  const auto on_read = [in_flight, &clock = c_.clock, cancellations = cancellations_,
                        cancellations_before] {
    in_flight->progress_at.store(clock.Now());
    // A snapshot normally pauses to leave the processor to requests. It must stop doing so if the
    // writes outrun it, or the WAL would exceed its limit and the follower would need another one.
    NoteBacklog(in_flight->wal_bytes.load(), in_flight->snapshot_bytes.load());
    return cancellations->load() == cancellations_before
               ? absl::OkStatus()
               : Unavailable("the snapshot was canceled because its source store has diverged");
  };
  MS_ASSIGN_OR_RETURN(out.source, OpenSnapshotForPeer(std::move(state), control_, on_read));
  out.need->snapshot_bytes.store(out.source.database->size());
  MS_LOG(kInfo, "created a snapshot for a follower that lags too far behind")
      .Unsigned("snapshot-index", out.meta.index.value())
      .Unsigned("snapshot-term", out.meta.term.value())
      .Duration("took", c_.clock.Now() - start);
  return out;
}

void SnapshotSender::DropOldHolds() {
  std::erase_if(holds_, [this](const LogHold& hold) {
    FollowerProgress& need = *hold.need;
    need.wal_bytes.store(c_.shared.wal_bytes.load() - hold.log_bytes);
    const auto patience = need.in_flight.load() ? kTransferStallMax : kCatchUpStallMax;
    const uint64_t snapshot_bytes = need.snapshot_bytes.load();  // 0 until the size is known.
    uint64_t bytes_max = std::max(kHeldLogBytesMax, snapshot_bytes);
    if (snapshot_bytes > 0) {
      bytes_max = std::min(bytes_max, kHeldLogBytesMin + 4 * snapshot_bytes);
    }
    return c_.clock.Now() - need.progress_at.load() >= patience ||
           need.wal_bytes.load() >= bytes_max;
  });
}

std::optional<Index> SnapshotSender::HoldFrom() {
  MutexLock lock(mu_);
  DropOldHolds();
  std::optional<Index> out;
  for (const LogHold& hold : holds_) {
    const Index from(hold.need->log_from.load());
    out = std::min(out.value_or(from), from);
  }
  return out;
}

}  // namespace mainstay::member
