#include "member/replication/snapshot_receiver.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "member/datadir/data_dir.h"

namespace mainstay::server {
namespace {

constexpr uint64_t kRoomCheckBytes = 16 << 20;
// So much of a faulty store is kept whenever the disk has room for it.
constexpr uint64_t kFaultyBytesKept = 1 << 30;

Status GaveWay() {
  return Unavailable("the snapshot has given way to another one");
}

}  // namespace

class SnapshotReceiver::ArrivalSink : public transport::ImageSink {
 public:
  ArrivalSink(SnapshotReceiver& to, Arrival arrival)
      : to_(to), arrival_(std::make_shared<Arrival>(std::move(arrival))) {}
  ~ArrivalSink() override {
    if (current()) {
      to_.arriving_.store(0);
    }
    if (!finished_ &&
        !to_.p_.pool.TrySubmit([&to = to_, number = arrival_->number] { to.Discard(number); })) {
      MS_LOG(kWarn, "a store that was half made stays until the next snapshot: the pool is full");
    }
  }

  void Write(std::vector<Buffer> pieces, Done done) override {
    if (!current()) {
      return done(GaveWay());
    }
    ++to_.writes_pending_;
    auto written = [&to = to_, done = std::move(done)](const Status& status) mutable {
      --to.writes_pending_;
      done(status);
    };
    Submit(std::move(written), [&to = to_, arrival = arrival_, pieces = std::move(pieces)](
                                   Done then) { then(to.Write(*arrival, pieces)); });
  }

  void Finish(Done done) override {
    if (!current()) {
      return done(GaveWay());
    }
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
    // Shared, so that it is still here if the pool refuses.
    const auto then = std::make_shared<Done>(std::move(done));
    const bool taken =
        to_.p_.pool.TrySubmit([then, job = std::move(job)]() mutable { job(std::move(*then)); });
    if (!taken) {
      (*then)(ResourceExhausted("too much work is waiting"));
    }
    return taken;
  }

  SnapshotReceiver& to_;
  const std::shared_ptr<const Arrival> arrival_;
  bool finished_ = false;
};

StatusOr<std::unique_ptr<transport::ImageSink>> SnapshotReceiver::Begin(raft::Message message,
                                                                        transport::ImageForm form) {
  if (!message.snapshot || message.snapshot->meta.index == Index(0)) {
    return InvalidArgument("the message holds no snapshot");
  }
  const MonoTime now = p_.clock.Now();
  const bool moves = writes_pending_.load() > 0 || now - heard_at_.load() < kSilenceMax;
  if (loading_.load() || (arriving_.load() != 0 && moves)) {
    return Unavailable("another snapshot is being installed");
  }
  heard_at_.store(now);
  arriving_.store(++last_number_);
  return std::make_unique<ArrivalSink>(*this, Arrival{last_number_, std::move(message), form});
}

// The commit index only grows: what it has passed is not wanted any more, and the leader learns so
// by the answer to the message alone. Unless the store is to be replaced.
bool SnapshotReceiver::Wanted(const Arrival& arrival) const {
  const uint64_t index = arrival.message.snapshot->meta.index.value();
  const bool for_parked =
      p_.shared.repair.apply_stopped() && index >= p_.shared.applied_index.load();
  return for_parked || index > p_.shared.commit_index.load();
}

Status SnapshotReceiver::Write(const Arrival& arrival, const std::vector<Buffer>& pieces) {
  MutexLock lock(mu_);
  if (arriving_.load() != arrival.number) {
    return GaveWay();
  }
  const bool first = std::exchange(begun_, arrival.number) != arrival.number;
  if (!Wanted(arrival)) {
    store_.reset();
  } else if (first) {
    const raft::Snapshot& sent = *arrival.message.snapshot;
    MS_LOG(kInfo, "loading a snapshot of the leader")
        .Hex("from", arrival.message.from.value())
        .Unsigned("snapshot-index", sent.meta.index.value())
        .Unsigned("snapshot-term", sent.meta.term.value());
    stored_bytes_ = faulty_bytes_ = 0;
    MS_RETURN_IF_ERROR(MakeRoom(0));
    MS_RETURN_IF_ERROR(store_.emplace(p_.prepare, sent).Begin(arrival.form));
  }
  for (size_t i = 0; store_ && i < pieces.size(); ++i) {
    const uint64_t before = std::exchange(stored_bytes_, stored_bytes_ + pieces[i].size());
    if (before / kRoomCheckBytes != stored_bytes_ / kRoomCheckBytes) {
      MS_RETURN_IF_ERROR(MakeRoom(0));
    }
    MS_RETURN_IF_ERROR(store_->Feed(pieces[i].view()));
    fed_bytes_ += pieces[i].size();
  }
  if (fed_bytes_ >= kProgressBytes) {
    fed_bytes_ = 0;
    heard_at_.store(p_.clock.Now());
  }
  return absl::OkStatus();
}

// The faulty store gives way while there is still room for a quarter of the new one, which has to
// grow once it is in use. A large one also does so as far as is needed for both together to stay at
// one and a half times its size.
Status SnapshotReceiver::MakeRoom(uint64_t bytes) {
  const std::string& member_dir = p_.prepare.member_dir;
  const std::string in_use = p_.shared.repair.apply_stopped() ? "" : p_.stores.dir();
  ShrinkGoal goal{.room_bytes = bytes + stored_bytes_ / 4};
  if (faulty_bytes_ > kFaultyBytesKept) {
    const uint64_t both = faulty_bytes_ + faulty_bytes_ / 2;
    goal.kept_bytes_max = std::max(kFaultyBytesKept, both - std::min(both, stored_bytes_));
  }
  const StatusOr<uint64_t> kept = ShrinkFaultyStore(p_.prepare.files, member_dir, in_use, goal);
  if (!kept.ok()) {
    MS_LOG(kWarn, "failed to take room from the faulty store").Error(Message(kept.status()));
  }
  faulty_bytes_ = std::max(faulty_bytes_, kept.value_or(0));
  // A small store does not endanger the log, and may be what ends a shortage.
  return stored_bytes_ < kRoomCheckBytes ? absl::OkStatus()
                                         : CheckRoom(p_.prepare.files, member_dir, bytes);
}

// Null if it is not wanted.
StatusOr<std::unique_ptr<PreparedStore>> SnapshotReceiver::FinishStore(const Arrival& arrival) {
  MutexLock lock(mu_);
  StatusOr<std::unique_ptr<PreparedStore>> out = std::unique_ptr<PreparedStore>();
  if (begun_ != arrival.number) {
    out = InvalidArgument("the snapshot has no image");
  } else if (store_) {
    // A database has only been spooled so far.
    const Status room = MakeRoom(arrival.form == transport::ImageForm::kRows ? 0 : stored_bytes_);
    out = room.ok() ? store_->Finish() : room;
  }
  store_.reset();
  return out;
}

void SnapshotReceiver::Install(const Arrival& arrival, Done done) {
  StatusOr<std::unique_ptr<PreparedStore>> prepared = FinishStore(arrival);
  if (!prepared.ok()) {
    MS_LOG(kError, "failed to load a snapshot of the leader").Error(Message(prepared.status()));
    loading_.store(false);
    return done(prepared.status());
  }
  const Status admitted =
      *prepared == nullptr
          ? absl::OkStatus()
          : p_.admit(arrival.message.from, (*prepared)->meta.index, (*prepared)->store->revision());
  auto decided = [this, admitted,
                  done = std::move(done)](std::shared_ptr<PreparedStore> unwanted) mutable {
    if (unwanted != nullptr) {
      p_.stores.Retire({unwanted->dir, std::move(unwanted->backend), std::move(unwanted->store),
                        std::move(unwanted->lessor)});
    }
    loading_.store(false);
    done(admitted);
  };
  if (!admitted.ok()) {
    return decided(*std::move(prepared));
  }
  p_.driver.snapshots().Install({arrival.message, *std::move(prepared), std::move(decided)});
}

void SnapshotReceiver::Discard(uint64_t number) {
  MutexLock lock(mu_);
  if (begun_ == number) {
    store_.reset();
  }
}

}  // namespace mainstay::server
