// RecordCache keeps frequently read value log records (encoded key-values) in memory, up to a limit
// in bytes. Records are keyed by revision and never change, so nothing needs to be invalidated.
// Eviction uses the CLOCK algorithm.
//
// A newly written record first goes into a separate queue, because appending to a queue costs the
// apply thread little. A record enters the main cache only when it is read repeatedly (see
// Admits()), so a single scan takes no memory. It leaves when its key is written again, because
// clients rarely read old versions.
//
// Threads     All methods are thread-safe. The cache is sharded by revision, with one lock per
//             shard.
// Limits      The limit covers the allocator's overhead and the cache's own tables.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <span>
#include <vector>

#include "absl/container/flat_hash_map.h"

#include "base/common/buffer.h"
#include "base/common/mutex.h"
#include "base/common/types.h"

namespace mainstay::mvcc {

// An encoded key-value and the revision at which it was written.
struct WrittenRecord {
  Revision revision;
  Buffer record;
};

// A size-limited queue of the most recently written records, in revision order.
class RecentRecords {
 public:
  explicit RecentRecords(size_t bytes_max) : bytes_max_(bytes_max) {}
  // Moves the records into the queue, and evicts the oldest ones if the queue is full. The main
  // revisions should be consecutive, because Get() calculates a record's position from its
  // revision. If there is a gap, Get() may fail to find a record that is in the queue.
  // REQUIRES: records are added in ascending revision order.
  void Add(std::span<WrittenRecord> records);
  // Returns the record written at `revision`, or an empty buffer if it is not in the queue. The
  // result may share one large memory block with other records. Copy it before keeping it for long,
  // or the whole block stays allocated.
  Buffer Get(Revision revision) const;

 private:
  static size_t Cost(const WrittenRecord& r) { return r.record.size() + sizeof(WrittenRecord); }
  const size_t bytes_max_;
  // The oldest main revision in the queue. Get() uses it to reject older revisions without taking
  // the lock.
  std::atomic<int64_t> oldest_ = INT64_MAX;
  mutable Mutex mu_;
  std::deque<WrittenRecord> records_ ABSL_GUARDED_BY(mu_);
  size_t bytes_ ABSL_GUARDED_BY(mu_) = 0;
};

class RecordCache {
 public:
  explicit RecordCache(size_t bytes_max);
  RecentRecords& recent() { return recent_; }
  // Returns the record written at `revision`, or an empty buffer if it is not cached.
  Buffer Get(Revision revision);
  // The largest number of revisions that one GetAll() call accepts.
  static constexpr size_t kBatchMax = 256;
  // Tells GetAll() whether a record is likely to be read again. With kOnce and kLast, a result may
  // come straight from recent(). Release it soon, because it keeps a large memory block allocated.
  enum class Use {
    kRepeated,  // Copies a record from recent(), and offers it to the main cache.
    kOnce,      // Leaves the cache as it is.
    kLast,      // Removes the record from the main cache.
  };
  // Looks up many records at once. Sets records[i] to the record written at revisions[i], or leaves
  // it empty on a miss. This is much faster than repeated Get() calls, because it takes each of the
  // cache's locks only once and prefetches memory.
  // REQUIRES: `records` points to revisions.size() empty buffers.
  void GetAll(std::span<const Revision> revisions, Buffer* records, Use use);
  // Returns true if the record is cached. Does not mark it as recently used.
  bool Contains(Revision revision);
  // Notes that a read has missed the record of `bytes` bytes at `revision`, and returns whether the
  // caller should Put() it. The record must have been missed `misses_min` times, each time within
  // reuse_bytes_max() of other misses. A full cache admits only one in eight of those records, so
  // that a repeated scan which does not fit keeps most of what it has.
  bool Admits(Revision revision, size_t bytes, uint8_t misses_min);
  // Returns one and a half times the capacity. The records of a larger scan are never admitted.
  size_t reuse_bytes_max() const { return epoch_bytes_ * kReuseEpochs * kShards; }
  // Notes a miss like Admits(), and adds the record at its second miss.
  void Offer(Revision revision, const Buffer& record);
  // Removes the record from the main cache, if it is there.
  void Erase(Revision revision);
  // Adds a record, unless it is empty or too large. `record` should not be a slice of a larger
  // block, because the cache would keep the whole block alive.
  void Put(Revision revision, Buffer record);

 private:
  static constexpr size_t kShards = 16;
  // A shard measures the time between two misses in epochs. An epoch ends when the missed records
  // add up to a sixteenth of the shard's capacity.
  static constexpr uint8_t kReuseEpochs = 24;
  // A record that was missed and not admitted.
  struct Miss {
    uint16_t tag = 0;   // A part of the revision's hash.
    uint8_t epoch = 0;  // That of the last miss.
    uint8_t count = 0;
  };
  struct Slot {
    Revision revision;
    Buffer record;
    // True if the record was read since the eviction scan (CLOCK) last visited this slot.
    bool used = false;
  };
  // Combines a main revision and a sub-revision into one number, for hashing. The sub-revision is
  // multiplied by a large constant, so that revision {n, 1} does not collide with {n + 1, 0}.
  static uint64_t Spread(Revision revision) {
    return static_cast<uint64_t>(revision.main) + static_cast<uint64_t>(revision.sub) * 0x9E3779B1;
  }
  // A hash function that places nearby revisions in adjacent slots of the hash table, in groups of
  // sixteen. Nearby revisions tend to be inserted and evicted together, so this saves CPU cache
  // misses.
  struct SlotHash {
    size_t operator()(Revision revision) const {
      const uint64_t n = Spread(revision) / kShards;
      const uint64_t group = (n >> 4) * 0x9E3779B97F4A7C15ULL >> 20;
      // The expression in parentheses is the slot that this revision should get. Shift it left by
      // seven bits, because absl::flat_hash_map chooses the slot from the higher bits of a hash.
      // The map uses the low seven bits only to speed up comparisons.
      return (group << 4 | (n & 15)) << 7 | n % 128;
    }
  };
  struct Shard {
    Mutex mu;
    absl::flat_hash_map<Revision, uint32_t, SlotHash> index ABSL_GUARDED_BY(mu);
    std::vector<Slot> slots ABSL_GUARDED_BY(mu);
    std::vector<uint32_t> free ABSL_GUARDED_BY(mu);
    size_t hand ABSL_GUARDED_BY(mu) = 0;
    size_t bytes ABSL_GUARDED_BY(mu) = 0;
    std::vector<Miss> misses ABSL_GUARDED_BY(mu);  // A hash table, allocated at the first miss.
    uint64_t missed_bytes ABSL_GUARDED_BY(mu) = 0;
  };
  static size_t ShardNumber(Revision revision) { return Spread(revision) % kShards; }
  Shard& ShardOf(Revision revision) { return shards_[ShardNumber(revision)]; }
  // Empties `slot`, which belongs to `shard`. Does nothing if it is empty already.
  static void Remove(Shard& shard, Slot& slot) ABSL_EXCLUSIVE_LOCKS_REQUIRED(shard.mu);
  // Looks up a record in the queue of recent writes, and offers a copy to the main cache.
  Buffer FromRecent(Revision revision);

  const size_t shard_misses_;  // The size of Shard::misses.
  const size_t shard_bytes_max_;
  const size_t epoch_bytes_;
  std::array<Shard, kShards> shards_;
  RecentRecords recent_;
};

}  // namespace mainstay::mvcc
