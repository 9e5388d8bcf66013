#include "member/server/flush_scheduler.h"

#include <algorithm>
#include <memory>
#include <utility>

namespace mainstay::server {
namespace {

// The store is flushed when it has kUnflushedBytesMax unflushed bytes, or when it has had unflushed
// changes for kUnflushedTimeMax.
constexpr uint64_t kUnflushedBytesMax = 64 << 20;
constexpr std::chrono::nanoseconds kUnflushedTimeMax = std::chrono::seconds(60);
// If startup replays more than this many entries, the store is flushed right after the replay.
// Otherwise a member in a crash loop would replay a longer WAL at every start.
constexpr uint64_t kReplayedUnflushedMax = 1000;
// A follower of a large store can fall far behind, because its restarts and snapshot transfers take
// long. So if the store has at least kLargeStoreBytesMin bytes, the member keeps at least (store
// size / kLogPartOfStore) bytes of WAL for followers to catch up from. A smaller store needs no
// such minimum, because its snapshot can be sent in seconds.
constexpr int64_t kLargeStoreBytesMin = int64_t{1} << 30;
constexpr uint64_t kLogPartOfStore = 16;
constexpr uint64_t kSamplesPerSegment = 8;
// CatchUpBytesMax() uses this number of WAL segments if --max-wals is larger, or is 0 (unlimited).
constexpr uint64_t kSegmentsMax = 1024;

}  // namespace

FlushScheduler::FlushScheduler(Params params, const raft::InitialState& log, MonoTime now)
    : p_(std::move(params)),
      snapshot_record_index_(p_.release_at_start ? Index(0) : log.compacted.index),
      released_(snapshot_record_index_),
      flush_requested_(log.applied),
      flush_at_(now),
      samples_{{log.compacted.index, 0}} {
  if (!log.entries.empty() && log.entries.back().index > log.applied + kReplayedUnflushedMax) {
    long_replay_end_ = log.entries.back().index;
  }
  for (const raft::Entry& entry : log.entries) {
    recovered_bytes_ += entry.cost_bytes();
    Sample({entry.index, recovered_bytes_});
  }
}

void FlushScheduler::Tick(MonoTime now) {
  const Index last = p_.last_index();
  Sample({last, recovered_bytes_ + p_.log_bytes()});
  MaybeFlush(now);
  MaybeReleaseLog();
}

void FlushScheduler::Sample(LogPosition end) {
  bytes_ = end.bytes;
  if (bytes_ - samples_.back().bytes > p_.options.wal_segment_bytes / kSamplesPerSegment) {
    samples_.push_back(end);
  }
  while (samples_.size() > 1 && bytes_ - samples_[1].bytes >= CatchUpBytesMax()) {
    samples_.pop_front();
  }
}

// Returns the newest sampled index that is followed by at least `bytes` bytes of WAL. If no sample
// is that old, returns the oldest sampled index.
Index FlushScheduler::IndexBefore(uint64_t bytes) const {
  const auto too_new =
      std::partition_point(samples_.begin() + 1, samples_.end(),
                           [&](const LogPosition& at) { return bytes_ - at.bytes >= bytes; });
  return std::prev(too_new)->index;
}

// Returns the minimum number of WAL bytes to retain for slow followers, regardless of
// --snapshot-catchup-entries.
uint64_t FlushScheduler::CatchUpBytesMin() const {
  const int64_t store_bytes = p_.shared.store_used_bytes.load();
  return store_bytes < kLargeStoreBytesMin ? 0
                                           : static_cast<uint64_t>(store_bytes) / kLogPartOfStore;
}

// Returns the maximum number of WAL bytes to retain for slow followers. This is normally half of
// what --max-wals allows. The other half is left for the entries that arrive before old entries are
// next deleted.
uint64_t FlushScheduler::CatchUpBytesMax() const {
  const uint64_t segments =
      p_.options.max_wals == 0 ? kSegmentsMax : std::min(p_.options.max_wals, kSegmentsMax);
  return std::max(CatchUpBytesMin(), segments * p_.options.wal_segment_bytes / 2);
}

void FlushScheduler::MaybeFlush(MonoTime now) {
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
  // Flush if the store has many unflushed bytes, or if the WAL has grown by a whole segment since
  // the last flush. The second test is needed because rejected and no-op requests fill the WAL
  // without writing to the store, and the WAL cannot shrink without a flush.
  const bool much = backend->unflushed_bytes() >= kUnflushedBytesMax ||
                    IndexBefore(p_.options.wal_segment_bytes) > flushed;
  if ((much && flush_requested_ <= flushed) || replayed || now - flush_at_ >= kUnflushedTimeMax) {
    flush_at_ = now;
    flush_requested_ = applied;
    backend->RequestFlush();
  }
}

// Allows the WAL to delete old entries, if enough entries or bytes have accumulated. First writes a
// snapshot record for the store's flushed index to the WAL. The most recent entries are kept, so
// that slow followers can catch up.
void FlushScheduler::MaybeReleaseLog() {
  const Options& options = p_.options;
  const Index flushed = p_.stores.backend()->flushed_applied_index();
  // Keep the entries that are not flushed yet. If a follower is installing a snapshot, also keep
  // the entries after that snapshot, because the follower will need them next.
  const Index releasable = std::min(flushed, p_.hold_from().value_or(flushed));
  const Index by_bytes = std::min(releasable, IndexBefore(CatchUpBytesMax()));
  const bool due = flushed >= snapshot_record_index_ + options.snapshot_count || by_bytes > released_ ||
                   bytes_ - bytes_at_release_ >= options.wal_segment_bytes / 2;
  if (!due) {
    return;
  }
  WalItem item;
  if (flushed > snapshot_record_index_) {
    item.snapshot_record = p_.meta_at(flushed);
    if (!item.snapshot_record) {
      // `flushed` is out of date, because a snapshot from another member has just replaced the
      // store.
      return;
    }
    item.must_sync = true;
  }
  Index by_count = flushed - std::min(flushed.value(), options.snapshot_catchup_entries);
  if (const uint64_t bytes_min = CatchUpBytesMin(); bytes_min > 0) {
    by_count = std::min(by_count, IndexBefore(bytes_min));
  }
  item.release_below = std::max(by_bytes, std::min(releasable, by_count));
  p_.compact_log(item.release_below);
  snapshot_record_index_ = std::max(snapshot_record_index_, flushed);
  released_ = item.release_below;
  bytes_at_release_ = bytes_;
  p_.shared.wal_queue.Push(std::move(item));
  p_.shared.wal.Wake();
}

}  // namespace mainstay::server
