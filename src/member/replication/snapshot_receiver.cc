#include "member/replication/snapshot_receiver.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "member/datadir/ballast.h"
#include "member/datadir/data_dir.h"

namespace mainstay::member {
namespace {

// The free space is checked after at most this much data. A check needs system calls, so not every
// chunk gets one. A longer step would need a larger reserve.
constexpr uint64_t kSpaceCheckBytes = 4 << 20;
// The most free space that a snapshot must leave. It covers what the new store has buffered, and
// the data up to the next check. With less, the snapshot could fill the disk and make a WAL write
// fail, which is fatal. With more, snapshots that fit would be refused.
constexpr uint64_t kSnapshotReserveBytesMax = 32 << 20;
// A damaged or diverged store is kept for analysis, but is truncated to make space for the incoming
// snapshot. At least this many bytes of it are kept, unless the disk is full. A store of a usual
// size is thus kept whole, and only a large one gives up evidence to save space.
constexpr uint64_t kFaultyBytesKept = 1 << 30;

Status Superseded() {
  return Unavailable("the snapshot was superseded by another snapshot");
}

}  // namespace

class SnapshotReceiver::ArrivalSink : public transport::SnapshotSink {
 public:
  ArrivalSink(SnapshotReceiver& to, Arrival arrival)
      : to_(to), arrival_(std::make_shared<Arrival>(std::move(arrival))) {}
  ~ArrivalSink() override {
    // If another snapshot has superseded this one, `arriving_` belongs to that one.
    if (current()) {
      to_.arriving_.store(0);
    }
    // The transfer has broken off, so free the partial store's space. That is disk work, and must
    // not run on the network thread.
    if (!finished_ && !to_.c_.maintenance_pool.TrySubmit(
                          [&to = to_, number = arrival_->number] { to.Discard(number); })) {
      MS_LOG(kWarn, "the worker pool is full; a partial store is kept until the next snapshot");
    }
  }

  void Write(std::vector<Buffer> chunks, Done done) override {
    if (!current()) {
      return done(Superseded());
    }
    ++to_.writes_pending_;
    auto written = [&to = to_, done = std::move(done)](const Status& status) mutable {
      --to.writes_pending_;
      done(status);
    };
    Submit(std::move(written), [&to = to_, arrival = arrival_, chunks = std::move(chunks)](
                                   Done then) { then(to.Write(*arrival, chunks)); });
  }

  void Finish(Done done) override {
    if (!current()) {
      return done(Superseded());
    }
    // In this order, busy() is never false in between.
    to_.loading_.store(true);
    to_.arriving_.store(0);
    finished_ = Submit(std::move(done), [&to = to_, arrival = arrival_](Done then) {
      to.Install(*arrival, std::move(then));
    });
    if (!finished_) {
      to_.loading_.store(false);
    }
  }

 private:
  bool current() const { return to_.arriving_.load() == arrival_->number; }
  bool Submit(Done done, absl::AnyInvocable<void(Done)> job) {
    // Hold `done` in a shared_ptr instead of moving it into the job. If the pool rejects the job,
    // `done` is then still available to report the error.
    const auto then = std::make_shared<Done>(std::move(done));
    const bool taken = to_.c_.maintenance_pool.TrySubmit(
        [then, job = std::move(job)]() mutable { job(std::move(*then)); });
    if (!taken) {
      (*then)(ResourceExhausted("the worker pool's queue is full"));
    }
    return taken;
  }

  SnapshotReceiver& to_;
  const std::shared_ptr<const Arrival> arrival_;
  bool finished_ = false;
};

StatusOr<std::unique_ptr<transport::SnapshotSink>> SnapshotReceiver::Begin(
    raft::Message message, transport::SnapshotFormat form) {
  // In Raft, the index 0 marks an empty snapshot, which no correct peer sends.
  if (!message.snapshot || message.snapshot->meta.index == Index(0)) {
    return InvalidArgument("the message holds no snapshot");
  }
  const MonoTime now = c_.clock.Now();
  // A transfer that waits for this member's own disk is not stalled. Another one would be no
  // faster.
  const bool makes_progress = writes_pending_.load() > 0 || now - heard_at_.load() < kSilenceMax;
  if (loading_.load() || (arriving_.load() != 0 && makes_progress)) {
    return Unavailable("another snapshot is being installed");
  }
  heard_at_.store(now);
  arriving_.store(++last_number_);
  return std::make_unique<ArrivalSink>(*this, Arrival{last_number_, std::move(message), form});
}

// Returns true if this member needs the snapshot's data. There are two such cases:
//   - The snapshot is ahead of this member's commit index.
//   - This member's store is damaged or diverged, and the snapshot is not behind the applied index.
// The applied index never decreases, so an older snapshot cannot replace even a faulty store. In
// any other case the Raft core would ignore the data, and building a store would only waste disk
// space. The Raft message is still processed, because its response lets the leader resume appends.
bool SnapshotReceiver::Wanted(const Arrival& arrival) const {
  const uint64_t index = arrival.message.snapshot->meta.index.value();
  const bool replaces_faulty_store =
      c_.shared.repair.apply_stopped() && index >= c_.shared.applied_index.load();
  return replaces_faulty_store || index > c_.shared.commit_index.load();
}

Status SnapshotReceiver::Write(const Arrival& arrival, const std::vector<Buffer>& chunks) {
  MutexLock lock(mu_);
  if (arriving_.load() != arrival.number) {
    return Superseded();
  }
  const bool first = std::exchange(begun_, arrival.number) != arrival.number;
  // This is checked for each write, because the member may catch up from the log during the
  // transfer.
  if (!Wanted(arrival)) {
    store_.reset();
  } else if (first) {
    const raft::Snapshot& sent = *arrival.message.snapshot;
    MS_LOG(kInfo, "receiving a snapshot")
        .Hex("from", arrival.message.from.value())
        .Unsigned("snapshot-index", sent.meta.index.value())
        .Unsigned("snapshot-term", sent.meta.term.value());
    store_.reset();  // The partial store of a superseded snapshot must not count as the new one.
    received_bytes_ = faulty_bytes_ = 0;
    free_before_ = FreeBytesOf(prepare_.files, prepare_.member_dir);
    MS_RETURN_IF_ERROR(EnsureFreeSpace(arrival, 0));
    MS_RETURN_IF_ERROR(store_.emplace(prepare_, sent).Begin(arrival.form));
  }
  for (size_t i = 0; store_ && i < chunks.size(); ++i) {
    const uint64_t before = std::exchange(received_bytes_, received_bytes_ + chunks[i].size());
    // The reserve begins at four disk units (see EnsureFreeSpace()), so a step must not exceed one
    // unit, or the data between two checks could use it up.
    const uint64_t step = std::min(kSpaceCheckBytes, static_cast<uint64_t>(c_.options.disk_unit()));
    if (before / step != received_bytes_ / step) {
      MS_RETURN_IF_ERROR(EnsureFreeSpace(arrival, chunks[i].size()));
    }
    MS_RETURN_IF_ERROR(store_->Feed(chunks[i].view()));
    fed_bytes_ += chunks[i].size();
  }
  if (fed_bytes_ >= kProgressBytes) {
    fed_bytes_ = 0;
    heard_at_.store(c_.clock.Now());
  }
  return absl::OkStatus();
}

// Checks that `bytes` more can be written to the new store that is being built from the snapshot.
// If a damaged or diverged old store is still on disk, this function first truncates its files
// until two conditions hold:
//   - The free space is at least `bytes` plus a quarter of the new store's size, to allow growth.
//   - Both stores together take at most 1.5 times the old store's original size. However, the old
//     store is not cut below kFaultyBytesKept just to meet this second condition.
// The quarter frees space ahead of the new store's growth, in proportion to its size. The factor
// 1.5 keeps a repair from doubling the disk usage, and leaves about half of the old store for
// analysis. Both are round choices. All of these sizes are sizes on disk, after compression.
Status SnapshotReceiver::EnsureFreeSpace(const Arrival& arrival, uint64_t bytes) {
  const std::string& member_dir = prepare_.member_dir;
  // The current store is protected from truncation, unless it is itself the faulty one.
  const std::string in_use = c_.shared.repair.apply_stopped() ? "" : stores_.dir();
  const uint64_t new_store_bytes = store_ ? store_->DiskBytes() : 0;
  ShrinkGoal goal{.free_bytes = bytes + new_store_bytes / 4};
  if (faulty_bytes_ > kFaultyBytesKept) {
    const uint64_t both = faulty_bytes_ + faulty_bytes_ / 2;
    goal.kept_bytes_max = std::max(kFaultyBytesKept, both - std::min(both, new_store_bytes));
  }
  const StatusOr<uint64_t> kept = ShrinkFaultyStore(prepare_.files, member_dir, in_use, goal);
  if (!kept.ok()) {
    MS_LOG(kWarn, "failed to delete files of the faulty store").Error(Message(kept.status()));
  }
  // Keep the size from the first call. A limit that followed the shrinking store would keep
  // falling.
  faulty_bytes_ = std::max(faulty_bytes_, kept.value_or(0));
  // The reserve starts small, because replacing a large store with a small one may be the only way
  // to recover from a full disk. It grows with the received data, because the new store cannot have
  // buffered more than that. The four units are a margin for the data up to the next check and for
  // the WAL.
  const uint64_t reserve =
      std::min(received_bytes_ + 4 * static_cast<uint64_t>(c_.options.disk_unit()),
               kSnapshotReserveBytesMax);
  const Status space = CheckFreeSpace(prepare_.files, member_dir, bytes, reserve);
  if (!space.ok()) {
    // Ask the member to free space, so that the leader's next snapshot may fit. The member cannot
    // catch up without it, so the ballast may be used too.
    c_.shared.disk.Want(static_cast<int64_t>(bytes + reserve));
    c_.shared.disk.needs_ballast.store(true);
    const uint64_t index = arrival.message.snapshot->meta.index.value();
    // If an earlier snapshot has failed too and is still needed, freeing space was not enough. Only
    // then is StoreRepair told, because its remedy is to give up the current store.
    if (std::exchange(last_without_space_, index) > c_.shared.applied_index.load()) {
      c_.shared.disk.oversized_snapshot.store(index);
      // StoreRepair judges by the free space as it was before this snapshot took any.
      c_.shared.disk.free_before_snapshot.store(free_before_);
    }
  }
  return space;
}

// Completes and returns the new store, or returns null if the snapshot is not needed.
StatusOr<std::unique_ptr<PreparedStore>> SnapshotReceiver::FinishStore(const Arrival& arrival) {
  MutexLock lock(mu_);
  StatusOr<std::unique_ptr<PreparedStore>> out = std::unique_ptr<PreparedStore>();
  if (begun_ != arrival.number) {
    out = InvalidArgument("the snapshot has no data");
  } else if (store_) {
    // Check that there is space for Finish(). A snapshot in etcd's database format is still in a
    // temporary file, and importing that file takes up to as much space again. A segment
    // stream was imported as it arrived, and needs no more space.
    const Status space = EnsureFreeSpace(
        arrival, arrival.form == transport::SnapshotFormat::kSegments ? 0 : received_bytes_);
    out = space.ok() ? store_->Finish() : space;
  }
  store_.reset();
  return out;
}

void SnapshotReceiver::Install(const Arrival& arrival, Done done) {
  StatusOr<std::unique_ptr<PreparedStore>> prepared = FinishStore(arrival);
  if (!prepared.ok()) {
    MS_LOG(kError, "failed to load the received snapshot").Error(Message(prepared.status()));
    loading_.store(false);
    return done(prepared.status());
  }
  // The host refuses a snapshot that would take this member back to older data, as from a cluster
  // that existed before a restore. Without a new store, nothing is replaced.
  const Status admitted = *prepared == nullptr
                              ? absl::OkStatus()
                              : host_.AdmitSnapshot(arrival.message.from, (*prepared)->meta.index,
                                                    (*prepared)->store->revision());
  auto decided = [this, admitted,
                  done = std::move(done)](std::shared_ptr<PreparedStore> unwanted) mutable {
    if (unwanted != nullptr) {
      stores_.Retire({unwanted->dir, std::move(unwanted->backend), std::move(unwanted->store),
                      std::move(unwanted->lessor)});
    }
    loading_.store(false);
    done(admitted);
  };
  if (!admitted.ok()) {
    return decided(*std::move(prepared));
  }
  driver_.snapshots().Install({arrival.message, *std::move(prepared), std::move(decided)});
}

void SnapshotReceiver::Discard(uint64_t number) {
  MutexLock lock(mu_);
  // A newer snapshot may have begun meanwhile, and its store must stay.
  if (begun_ == number) {
    store_.reset();
  }
}

}  // namespace mainstay::member
