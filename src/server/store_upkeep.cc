#include "server/store_upkeep.h"

#include <algorithm>
#include <memory>
#include <utility>

namespace mainstay::server {
namespace {

// A flush is asked for when this much would have to be replayed, or after this time at the latest.
constexpr uint64_t kUnflushedBytesMax = 64 << 20;
constexpr std::chrono::nanoseconds kUnflushedTimeMax = std::chrono::seconds(60);
// A start that replayed more than so many entries is followed by a flush: a member that is killed
// again and again must not replay a log that grows with each start.
constexpr uint64_t kReplayedUnflushedMax = 1000;
// A start and a snapshot take longer the larger the store is, so the log that is kept for followers
// grows with it. A store below the minimum is sent in seconds.
constexpr int64_t kLargeStoreBytesMin = int64_t{1} << 30;
constexpr uint64_t kLogPartOfStore = 16;
constexpr uint64_t kPlacesInKeptLog = 32;

}  // namespace

StoreUpkeep::StoreUpkeep(Params params, const raft::InitialState& log, MonoTime now)
    : p_(std::move(params)),
      marked_(log.compacted.index),
      flush_asked_(log.applied),
      flush_at_(now),
      places_{{log.compacted.index, 0}} {
  if (!log.entries.empty() && log.entries.back().index > log.applied + kReplayedUnflushedMax) {
    long_replay_end_ = log.entries.back().index;
  }
}

void StoreUpkeep::Tick(MonoTime now) {
  MaybeFlush(now);
  MaybeReleaseLog();
}

void StoreUpkeep::MaybeFlush(MonoTime now) {
  const Index applied(p_.shared.applied_index.load());
  const std::shared_ptr<backend::Backend> backend = p_.stores.backend();
  const Index flushed = backend->flushed_applied_index();
  if (applied <= flushed) {
    flush_at_ = now;
    return;
  }
  const bool replayed = long_replay_end_ && applied >= *long_replay_end_;
  if (replayed) {
    long_replay_end_.reset();
  }
  const bool much = backend->unflushed_bytes() >= kUnflushedBytesMax && flush_asked_ <= flushed;
  if (much || replayed || now - flush_at_ >= kUnflushedTimeMax) {
    flush_at_ = now;
    flush_asked_ = applied;
    backend->RequestFlush();
  }
}

// Returns the index behind which the log stays for the sake of the store's size.
Index StoreUpkeep::KeptForCatchUp(Index flushed) {
  const int64_t store_bytes = p_.shared.store_used_bytes.load();
  const uint64_t wanted =
      store_bytes < kLargeStoreBytesMin ? 0 : static_cast<uint64_t>(store_bytes) / kLogPartOfStore;
  const uint64_t written = p_.log_bytes();
  if (written - places_.back().log_bytes >= wanted / kPlacesInKeptLog) {
    places_.push_back({flushed, written});
  }
  while (places_.size() > 1 && written - places_[1].log_bytes >= wanted) {
    places_.pop_front();
  }
  return places_.front().index;
}

// The store holds the log up to the flushed index: mark it, then let go of what no follower would
// ask for.
void StoreUpkeep::MaybeReleaseLog() {
  const Index flushed = p_.stores.backend()->flushed_applied_index();
  if (flushed < marked_ + p_.options.snapshot_count) {
    return;
  }
  WalItem item;
  item.snapshot_mark = p_.meta_at(flushed);
  if (!item.snapshot_mark) {
    return;  // a snapshot has just taken the store's place
  }
  item.must_sync = true;
  if (flushed.value() > p_.options.snapshot_catchup_entries) {
    item.release_below =
        std::min(flushed - p_.options.snapshot_catchup_entries, KeptForCatchUp(flushed));
    // A follower that installs a snapshot goes on behind it.
    if (const std::optional<Index> held = p_.hold_from()) {
      item.release_below = std::min(item.release_below, *held);
    }
    p_.compact_log(item.release_below);
  }
  marked_ = flushed;
  p_.shared.wal_queue.Push(std::move(item));
  p_.shared.wal.Wake();
}

}  // namespace mainstay::server
