// flush_scheduler.h explains the idea and the invariant.
#include "member/server/flush_scheduler.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/common/check.h"

namespace mainstay::member {
namespace {

// The store is flushed when it has kUnflushedBytesMax unflushed bytes, or when it has had unflushed
// changes for kUnflushedTimeMax. Both bound what a restart must replay. Lower values would make
// RocksDB write and merge more small tables.
constexpr uint64_t kUnflushedBytesMax = 64 << 20;
constexpr std::chrono::nanoseconds kUnflushedTimeMax = std::chrono::seconds(60);
// If startup replays more than this many entries, the store is flushed right after the replay.
// Otherwise a member in a crash loop would replay a longer WAL at every start. A shorter replay is
// too quick to be worth an extra table file.
constexpr uint64_t kReplayedUnflushedMax = 1000;
// A large store keeps this fraction of its size in the WAL, whatever --max-wals says. Its restarts
// and snapshot transfers are slow, so a follower can fall far behind. Both numbers are round
// choices that trade disk space against snapshots.
constexpr int64_t kLargeStoreBytesMin = int64_t{1} << 30;
constexpr uint64_t kLogPartOfStore = 16;
// A limit in bytes is only as exact as the samples are dense. In a shortage, the WAL's segments are
// short and every megabyte counts.
constexpr uint64_t kSamplesPerSegment = 8, kSamplesPerSegmentInShortage = 64;
// Upper limit on the value of --max-wals in CatchUpBytesMax(). Also used if the flag is 0
// (unlimited). It bounds the number of samples.
constexpr uint64_t kSegmentsMax = 1024;

uint64_t LargeStoreWalBytes(int64_t store_bytes) {
  return store_bytes < kLargeStoreBytesMin ? 0
                                           : static_cast<uint64_t>(store_bytes) / kLogPartOfStore;
}

}  // namespace

FlushScheduler::FlushScheduler(const Context& context,
                               Host& host,
                               StoreRegistry& stores,
                               const raft::InitialState& log,
                               bool release_at_start)
    : c_(context),
      host_(host),
      stores_(stores),
      // Index 0 makes a release look overdue, so it does not wait for new writes.
      snapshot_record_index_(release_at_start ? Index(0) : log.compacted.index),
      released_(snapshot_record_index_),
      flush_requested_(log.applied),
      flush_at_(c_.clock.Now()),
      samples_{{log.compacted.index, 0}} {
  // Startup leaves the contents of the entries up to `unloaded_to` on disk, but only if there is a
  // lot to replay.
  const uint64_t unloaded = std::max(log.unloaded_to, log.applied) - log.applied;
  if (!log.entries.empty() &&
      (unloaded > 0 || log.entries.back().index > log.applied + kReplayedUnflushedMax)) {
    long_replay_end_ = log.entries.back().index;
  }
  for (const raft::Entry& entry : log.entries) {
    recovered_bytes_ += entry.cost_bytes();
    if (unloaded > 0 && entry.index <= log.unloaded_to) {
      // The size of these entries is unknown. Assume one segment, which is when a flush becomes
      // due.
      recovered_bytes_ += c_.options.wal_segment_bytes / unloaded;
    }
    Sample({entry.index, recovered_bytes_});
  }
}

void FlushScheduler::Tick(MonoTime now) {
  const Index last = Index(c_.shared.wal_last_index.load());
  Sample({last, recovered_bytes_ + c_.shared.wal_bytes.load()});
  // In a shortage, Tick() runs many times a second. A cleanup can sync the disk, so only one a
  // second is forced. It includes a flush only if there is no space to keep any WAL for followers.
  const bool forced = c_.shared.disk.short_of_space() && now >= next_cleanup_;
  next_cleanup_ = forced ? now + std::chrono::seconds(1) : next_cleanup_;
  MaybeFlush(now, forced && CatchUpBytesMax() == 0);
  MaybeReleaseLog(forced);
}

void FlushScheduler::Sample(LogPosition end) {
  bytes_ = end.bytes;
  const uint64_t samples =
      c_.shared.disk.short_of_space() ? kSamplesPerSegmentInShortage : kSamplesPerSegment;
  if (bytes_ - samples_.back().bytes > c_.options.wal_segment_bytes / samples) {
    samples_.push_back(end);
  }
  const uint64_t kept = std::max(CatchUpBytesMax(), AwaitedBytesMax());
  while (samples_.size() > 1 && bytes_ - samples_[1].bytes >= kept) {
    samples_.pop_front();
  }
}

// Returns a Raft index that lies at least `bytes` bytes before the end of the WAL. The result is
// the newest such index in `samples_`, or the oldest index in `samples_` if none is that far back.
Index FlushScheduler::IndexBefore(uint64_t bytes) const {
  const auto too_new =
      std::partition_point(samples_.begin() + 1, samples_.end(),
                           [&](const LogPosition& at) { return bytes_ - at.bytes >= bytes; });
  return std::prev(too_new)->index;
}

// Returns the minimum number of WAL bytes to retain for slow followers, as far as CatchUpBytesMax()
// allows. Entries are the cheaper way to catch up until they are as large as the store. Someone who
// lowers --snapshot-catchup-entries wants followers to get snapshots earlier, and this minimum
// would defeat the flag. Only the share of a large store then remains.
uint64_t FlushScheduler::CatchUpBytesMin() const {
  const int64_t store_bytes = c_.shared.store_used_bytes.load();
  return c_.options.snapshot_catchup_entries < kDefaultCatchUpEntries
             ? LargeStoreWalBytes(store_bytes)
             : static_cast<uint64_t>(store_bytes);
}

// Returns the maximum number of WAL bytes to retain for slow followers. This is normally half of
// what --max-wals allows. The other half leaves space for new entries until the next cleanup.
uint64_t FlushScheduler::CatchUpBytesMax() const {
  const uint64_t segments =
      c_.options.max_wals == 0 ? kSegmentsMax : std::min(c_.options.max_wals, kSegmentsMax);
  return std::min(std::max(LargeStoreWalBytes(c_.shared.store_used_bytes.load()),
                           segments * c_.options.wal_segment_bytes / 2),
                  static_cast<uint64_t>(c_.shared.disk.plan.Get().catch_up_bytes_max));
}

// Returns the maximum number of WAL bytes to retain for an absent follower, whatever --max-wals
// says. A lowered --snapshot-catchup-entries asks for earlier snapshots, so the result is then 0.
// An absent ("awaited") follower is one that may still return from a reboot, and should not need a
// snapshot then.
uint64_t FlushScheduler::AwaitedBytesMax() const {
  return c_.options.snapshot_catchup_entries < kDefaultCatchUpEntries
             ? 0
             : static_cast<uint64_t>(c_.shared.disk.plan.Get().awaited_bytes_max);
}

void FlushScheduler::MaybeFlush(MonoTime now, bool forced) {
  const Index applied(c_.shared.applied_index.load());
  const std::shared_ptr<backend::Backend> backend = stores_.backend();
  const Index flushed = backend->flushed_applied_index();
  if (applied <= flushed) {
    flush_at_ = now;
    return;
  }
  const bool replayed = long_replay_end_ && applied >= *long_replay_end_;
  if (replayed) {
    long_replay_end_.reset();
  }
  // Each flush adds a table file, which RocksDB may have no space to merge. So a shortage forces a
  // flush only if an old WAL segment waits for nothing else, or if enough is unflushed to matter
  // for the disk plan's budgets. A quarter of a disk unit is a round choice for that.
  const bool holds_old_wal = c_.shared.disk.plan.Get().has_old_wal && released_ >= flushed;
  const bool frees_space =
      holds_old_wal || std::cmp_greater(backend->unflushed_bytes(), c_.options.disk_unit() / 4);
  // Flush if the store has many unflushed bytes, or if the WAL has grown by a whole segment since
  // the last flush. The second test is needed because rejected and no-op requests fill the WAL
  // without writing to the store, and the WAL cannot shrink without a flush.
  const bool has_grown = backend->unflushed_bytes() >= kUnflushedBytesMax ||
                         IndexBefore(c_.options.wal_segment_bytes) > flushed;
  // These conditions last until the flush has finished, and must not request one at every tick.
  const bool is_flushing = flush_requested_ > flushed;
  const bool due_by_size = !is_flushing && (has_grown || (forced && frees_space));
  if (due_by_size || replayed || now - flush_at_ >= kUnflushedTimeMax) {
    flush_at_ = now;
    flush_requested_ = applied;
    backend->RequestFlush();
  }
}

// Allows the WAL to delete old entries once enough entries or bytes have accumulated. The most
// recent entries are kept, so that slow followers can catch up. Before any deletion, a snapshot
// record is written to the WAL. As in etcd, the record holds no data, and only says up to which
// index the store is durable.
void FlushScheduler::MaybeReleaseLog(bool forced) {
  const Options& options = c_.options;
  const Index flushed = stores_.backend()->flushed_applied_index();
  // Keep the entries whose effects the store has not flushed to disk, because a restart must replay
  // them. If a follower is installing a snapshot, also keep the entries after that snapshot,
  // because the follower will need them next. Also keep what an absent follower needs (`awaited`),
  // but at most `awaited_bytes`, because it may never return. In a shortage, `followers_index`
  // keeps what the slowest active follower needs, because it may have no space for a snapshot. On a
  // critically full disk, this member's own survival comes before all followers.
  const DiskState& disk = c_.shared.disk;
  const uint64_t awaited_bytes = AwaitedBytesMax();
  const Index awaited =
      awaited_bytes == 0 ? flushed
                         : std::max(disk.verdict.Get().awaited_index, IndexBefore(awaited_bytes));
  const Index releasable = disk.plan.Get().critical
                               ? flushed
                               : std::min({flushed, awaited, host_.HoldFrom().value_or(flushed),
                                           disk.verdict.Get().followers_index});
  // The entries below `by_bytes` exceed the limit in bytes, and must go now.
  const Index by_bytes =
      CatchUpBytesMax() == 0 ? releasable : std::min(releasable, IndexBefore(CatchUpBytesMax()));
  // A release can cost a sync of the WAL, so it waits until there is something to gain. Entries can
  // be large, so the count alone could let the WAL grow by many segments. Only whole segments are
  // deleted, so one release per half segment keeps up with the writes.
  const bool many_entries = flushed >= snapshot_record_index_ + options.snapshot_count;
  const bool many_bytes =
      by_bytes > released_ || bytes_ - bytes_at_release_ >= options.wal_segment_bytes / 2;
  if (!forced && !many_entries && !many_bytes) {
    return;
  }
  WalItem item;
  if (flushed > snapshot_record_index_) {
    item.snapshot_record = host_.MetaAt(flushed);
    if (!item.snapshot_record) {
      // Try again at the next tick. A snapshot from another member has just replaced the store, so
      // `flushed` is out of date.
      return;
    }
    // If a crash lost the record but kept the deletion, the WAL would lack its starting point.
    item.must_sync = true;
  }
  // As in etcd, the last --snapshot-catchup-entries stay, unless they exceed the limit in bytes.
  Index by_count = flushed - std::min(flushed.value(), options.snapshot_catchup_entries);
  if (const uint64_t bytes_min = CatchUpBytesMin(); bytes_min > 0) {
    by_count = std::min(by_count, IndexBefore(bytes_min));
  }
  item.release_below = std::max(by_bytes, std::min(releasable, by_count));
  MS_CHECK(item.release_below <= flushed);  // I1
  host_.CompactLog(item.release_below);
  snapshot_record_index_ = std::max(snapshot_record_index_, flushed);
  released_ = item.release_below;
  bytes_at_release_ = bytes_;
  c_.shared.wal_queue.Push(std::move(item));
  c_.shared.wal.Wake();
}

}  // namespace mainstay::member
