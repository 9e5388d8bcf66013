// RecordCache: hot records in memory, bounded in bytes. A record never changes, so an entry is
// always valid. New records go into a separate queue, which is cheap for the writer. They move
// into the cache when they are read.
//
// Threads     Any. Sharded by revision; each shard has its own lock, held for a lookup or an
//             insert.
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

// A record and when it was written.
struct WrittenRecord {
  Revision revision;
  Buffer record;
};

// The last records written, in order.
class RecentRecords {
 public:
  explicit RecentRecords(size_t bytes_max) : bytes_max_(bytes_max) {}
  // REQUIRES: they come in order. Get() may miss records behind a gap in the main revisions.
  void Add(std::span<WrittenRecord> records);
  // Empty if absent. May be a slice of a big block: copy what is kept for long.
  Buffer Get(Revision revision) const;

 private:
  static size_t Cost(const WrittenRecord& r) { return r.record.size() + sizeof(WrittenRecord); }
  const size_t bytes_max_;
  std::atomic<int64_t> oldest_ = INT64_MAX;  // main revision; most readers need not ask further
  mutable Mutex mu_;
  std::deque<WrittenRecord> records_ ABSL_GUARDED_BY(mu_);
  size_t bytes_ ABSL_GUARDED_BY(mu_) = 0;
};

class RecordCache {
 public:
  explicit RecordCache(size_t bytes_max)
      : shard_bytes_max_(bytes_max / 8 * 7 / kShards), recent_(bytes_max / 8) {}
  RecentRecords& recent() { return recent_; }
  // Empty if absent.
  Buffer Get(Revision revision);
  // Get() of each revision, for a fraction of the time: a lock is taken once, and the memory that
  // the lookups wait for comes in together. REQUIRES: at most kBatchMax of them, `records` as long.
  static constexpr size_t kBatchMax = 256;
  // Recent writes are either copied into the cache or returned as short-lived slices of big blocks.
  enum class Recent { kPromote, kLeave };
  void GetAll(std::span<const Revision> revisions, Buffer* records, Recent recent);
  bool Contains(Revision revision);
  // `record` should own about its own size: a slice of a big block keeps the block.
  void Put(Revision revision, Buffer record);

 private:
  static constexpr size_t kShards = 16;
  struct Slot {
    Revision revision;
    Buffer record;
    bool used = false;  // since the hand passed last
  };
  // The records of one txn lie far apart, or they would crowd those of the next revisions.
  static uint64_t Spread(Revision revision) {
    return static_cast<uint64_t>(revision.main) + static_cast<uint64_t>(revision.sub) * 0x9E3779B1;
  }
  // Sixteen revisions in a row lie side by side in the table: records that come together are put in
  // and pushed out together.
  struct SlotHash {
    size_t operator()(Revision revision) const {
      const uint64_t n = Spread(revision) / kShards;
      const uint64_t group = (n >> 4) * 0x9E3779B97F4A7C15ULL >> 20;
      // The table takes the place from the bits above the lowest seven, and compares these.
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
  };
  static size_t ShardNumber(Revision revision) { return Spread(revision) % kShards; }
  Shard& ShardOf(Revision revision) { return shards_[ShardNumber(revision)]; }
  static size_t Cost(const Buffer& record) { return record.size() + 96; }
  // Takes the record in if it was just written.
  Buffer FromRecent(Revision revision);

  const size_t shard_bytes_max_;
  std::array<Shard, kShards> shards_;
  RecentRecords recent_;
};

}  // namespace mainstay::mvcc
