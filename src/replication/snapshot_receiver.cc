#include "replication/snapshot_receiver.h"

#include <utility>

#include "common/log.h"

namespace mainstay::server {

std::shared_ptr<SpooledFile> SnapshotReceiver::NewSpool() {
  if (busy_.load()) {
    return nullptr;  // better than to refuse what has come a long way
  }
  return std::make_shared<SpooledFile>(
      p_.prepare.files, p_.spool_dir + "/in-" + std::to_string(++spools_) + ".snap.db");
}

void SnapshotReceiver::Receive(raft::Message message,
                               std::shared_ptr<SpooledFile> image,
                               absl::AnyInvocable<void(Status)> done) {
  if (!message.snapshot || message.snapshot->meta.index == Index(0)) {
    done(InvalidArgument("the message holds no snapshot"));
    return;
  }
  if (busy_.exchange(true)) {
    done(Unavailable("another snapshot is being installed"));
    return;
  }
  // Shared, so that it is still here if the pool refuses.
  auto arrival =
      std::make_shared<Arrival>(Arrival{std::move(message), std::move(image), std::move(done)});
  if (!p_.pool.TrySubmit([this, arrival] { Load(std::move(*arrival)); })) {
    busy_.store(false);
    arrival->done(ResourceExhausted("too much work is waiting"));
  }
}

void SnapshotReceiver::Load(Arrival arrival) {
  const raft::SnapshotMeta& meta = arrival.message.snapshot->meta;
  IncomingSnapshot incoming;
  // The commit index only grows: what it has passed is not wanted any more, and the leader learns
  // so by the answer to the message alone. Unless the store is to be replaced.
  const bool for_parked =
      p_.shared.repair.apply_stopped() && meta.index.value() >= p_.shared.applied_index.load();
  if (for_parked || meta.index.value() > p_.shared.commit_index.load()) {
    MS_LOG(kInfo, "loading a snapshot of the leader")
        .Hex("from", arrival.message.from.value())
        .Unsigned("snapshot-index", meta.index.value())
        .Unsigned("snapshot-term", meta.term.value());
    StatusOr<PreparedStore> prepared =
        PrepareStore(p_.prepare, *arrival.message.snapshot, arrival.image->path());
    if (!prepared.ok()) {
      MS_LOG(kError, "failed to load a snapshot of the leader").Error(Message(prepared.status()));
      busy_.store(false);
      arrival.done(prepared.status());
      return;
    }
    incoming.prepared = std::make_shared<PreparedStore>(*std::move(prepared));
  }
  arrival.image.reset();
  incoming.message = std::move(arrival.message);
  incoming.decided = [this, done = std::move(arrival.done)](
                         std::shared_ptr<PreparedStore> unwanted) mutable {
    if (unwanted != nullptr) {
      p_.stores.Retire({unwanted->dir, std::move(unwanted->backend), std::move(unwanted->store)});
    }
    busy_.store(false);
    done(absl::OkStatus());
  };
  p_.driver.snapshots().Install(std::move(incoming));
}

}  // namespace mainstay::server
