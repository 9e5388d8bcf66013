#include "store/mvcc/record_cache.h"

#include <algorithm>
#include <bit>

#include "base/common/check.h"
#include "base/env/random.h"

namespace mainstay::mvcc {
namespace {

// Writes always fill the queue of recent records, so it does not grow with a large cache.
size_t RecentBytesOf(size_t cache_bytes) {
  return std::min<size_t>(cache_bytes / 16, 4 << 20);
}

// Returns the memory that a record of `bytes` bytes takes in the main cache. jemalloc has four size
// classes for each power of two, and adds a page to a large block. The slot and the index entry are
// in tables that grow by doubling.
size_t CachedBytesOf(size_t bytes) {
  constexpr size_t kLargeBlockBytes = 16 << 10;
  constexpr size_t kPageBytes = 4 << 10;
  constexpr size_t kTableBytes = 128;
  const size_t wanted = sizeof(BufferOwner) + bytes;
  const size_t step = std::max<size_t>(std::bit_floor(wanted) / 4, 16);
  const size_t block = (wanted + step - 1) & ~(step - 1);
  return block + (block >= kLargeBlockBytes ? kPageBytes : 0) + kTableBytes;
}

}  // namespace

void RecentRecords::Add(std::span<WrittenRecord> records) {
  MutexLock lock(mu_);
  for (WrittenRecord& r : records) {
    if (Cost(r) > bytes_max_ / 4) {
      // Drop the data of a huge record, which would evict many others. Keep an empty placeholder in
      // the queue, because Get() calculates a record's position from its revision.
      r.record = Buffer();
    }
    bytes_ += Cost(r);
    records_.push_back(std::move(r));
  }
  while (bytes_ > bytes_max_) {
    bytes_ -= Cost(records_.front());
    records_.pop_front();
  }
  oldest_.store(records_.empty() ? INT64_MAX : records_.front().revision.main,
                std::memory_order_relaxed);
}

Buffer RecentRecords::Get(Revision revision) const {
  if (revision.main < oldest_.load(std::memory_order_relaxed)) {
    return {};
  }
  MutexLock lock(mu_);
  if (records_.empty() || revision < records_.front().revision) {
    return {};
  }
  // Guess the record's position by assuming one record per revision. If some revisions wrote
  // several records, the guess `first` is too low, and the binary search below finds the record.
  const auto first = static_cast<size_t>(revision.main - records_.front().revision.main);
  if (first >= records_.size()) {
    return {};
  }
  auto at = records_.begin() + static_cast<ptrdiff_t>(first);
  if (at->revision != revision) {
    at = std::lower_bound(at, records_.end(), revision,
                          [](const WrittenRecord& r, Revision to) { return r.revision < to; });
  }
  return at != records_.end() && at->revision == revision ? at->record : Buffer();
}

RecordCache::RecordCache(size_t bytes_max)
    : shard_misses_(std::min<size_t>(std::bit_floor(bytes_max / kShards / 256), 8 << 10)),
      shard_bytes_max_((bytes_max - RecentBytesOf(bytes_max)) / kShards -
                       shard_misses_ * sizeof(Miss)),
      epoch_bytes_(shard_bytes_max_ / 16),
      recent_(RecentBytesOf(bytes_max)) {}

Buffer RecordCache::FromRecent(Revision revision) {
  Buffer record = recent_.Get(revision);
  if (!record.empty()) {
    record = Buffer::Copy(record.view());
    Offer(revision, record);
  }
  return record;
}

void RecordCache::Remove(Shard& shard, Slot& slot) {
  if (!slot.record.empty()) {
    shard.bytes -= CachedBytesOf(slot.record.size());
    shard.index.erase(slot.revision);
    shard.free.push_back(static_cast<uint32_t>(&slot - shard.slots.data()));
    slot.record = Buffer();
  }
}

Buffer RecordCache::Get(Revision revision) {
  {
    Shard& shard = ShardOf(revision);
    MutexLock lock(shard.mu);
    if (const auto found = shard.index.find(revision); found != shard.index.end()) {
      Slot& slot = shard.slots[found->second];
      slot.used = true;
      return slot.record;
    }
  }
  return FromRecent(revision);
}

void RecordCache::GetAll(std::span<const Revision> revisions, Buffer* records, Use use) {
  MS_DCHECK(revisions.size() <= kBatchMax);
  // Group the lookups by cache shard, so that each shard is locked only once. wanted[s] lists the
  // positions in `revisions` that belong to shard s.
  std::array<std::array<uint8_t, kBatchMax>, kShards> wanted;
  std::array<size_t, kShards> counts{};
  for (size_t i = 0; i < revisions.size(); ++i) {
    const size_t shard = ShardNumber(revisions[i]);
    wanted[shard][counts[shard]++] = static_cast<uint8_t>(i);
  }
  std::array<Slot*, kBatchMax> slots;
  for (size_t s = 0; s < kShards; ++s) {
    const std::span<const uint8_t> places(wanted[s].data(), counts[s]);
    if (places.empty()) {
      continue;
    }
    // Look up the records of this cache shard in four loops instead of one. Each loop prefetches
    // the memory that the next loop reads, so that the CPU cache misses of different lookups
    // overlap.
    Shard& shard = shards_[s];
    MutexLock lock(shard.mu);
    for (const uint8_t i : places) {
      shard.index.prefetch(revisions[i]);
    }
    size_t found = 0;
    for (const uint8_t i : places) {
      const auto at = shard.index.find(revisions[i]);
      slots[i] = at != shard.index.end() ? &shard.slots[at->second] : nullptr;
      if (slots[i] != nullptr) {
        __builtin_prefetch(slots[i], 1);
        ++found;
      }
    }
    if (found == 0) {
      continue;
    }
    for (const uint8_t i : places) {
      if (slots[i] != nullptr) {
        // Prefetch the buffer's reference count, which the next loop increments. The count is
        // stored next to the buffer's data.
        __builtin_prefetch(slots[i]->record.data(), 1);
      }
    }
    for (const uint8_t i : places) {
      if (slots[i] != nullptr) {
        slots[i]->used |= use == Use::kRepeated;
        records[i] = slots[i]->record;
        if (use == Use::kLast) {
          Remove(shard, *slots[i]);
        }
      }
    }
  }
  for (size_t i = 0; i < revisions.size(); ++i) {
    if (records[i].empty()) {
      records[i] = use == Use::kRepeated ? FromRecent(revisions[i]) : recent_.Get(revisions[i]);
    }
  }
}

bool RecordCache::Contains(Revision revision) {
  {
    Shard& shard = ShardOf(revision);
    MutexLock lock(shard.mu);
    if (shard.index.contains(revision)) {
      return true;
    }
  }
  return !recent_.Get(revision).empty();
}

bool RecordCache::Admits(Revision revision, size_t bytes, uint8_t misses_min) {
  const size_t cost = CachedBytesOf(bytes);
  if (cost > shard_bytes_max_ / 4) {
    return false;
  }
  const uint64_t hash = SeededRandom(Spread(revision)).Next64();
  Shard& shard = ShardOf(revision);
  MutexLock lock(shard.mu);
  shard.misses.resize(shard_misses_);
  shard.missed_bytes += cost;
  Miss now{static_cast<uint16_t>(hash >> 48),
           static_cast<uint8_t>(shard.missed_bytes / epoch_bytes_), 1};
  const bool one_in_eight = SeededRandom(shard.missed_bytes).Below(8) == 0;
  Miss& earlier = shard.misses[hash & (shard_misses_ - 1)];
  const bool is_recent =
      earlier.count > 0 && static_cast<uint8_t>(now.epoch - earlier.epoch) < kReuseEpochs;
  const bool repeats = is_recent && earlier.tag == now.tag;
  if (repeats) {
    now.count = std::min(static_cast<uint8_t>(earlier.count + 1), misses_min);
  }
  if (now.count == misses_min && (shard.bytes + cost <= shard_bytes_max_ || one_in_eight)) {
    earlier = {};
    return true;
  }
  // Another record usually keeps its entry. Two records of one list would otherwise displace each
  // other forever.
  if (repeats || !is_recent || one_in_eight) {
    earlier = now;
  }
  return false;
}

void RecordCache::Offer(Revision revision, const Buffer& record) {
  if (!record.empty() && Admits(revision, record.size(), /*misses_min=*/2)) {
    Put(revision, record);
  }
}

void RecordCache::Erase(Revision revision) {
  Shard& shard = ShardOf(revision);
  MutexLock lock(shard.mu);
  if (const auto found = shard.index.find(revision); found != shard.index.end()) {
    Remove(shard, shard.slots[found->second]);
  }
}

void RecordCache::Put(Revision revision, Buffer record) {
  Shard& shard = ShardOf(revision);
  const size_t cost = CachedBytesOf(record.size());
  if (record.empty() || cost > shard_bytes_max_ / 4) {
    return;  // Do not cache an empty record, or a huge one that would evict many others.
  }
  MutexLock lock(shard.mu);
  const auto [entry, is_new] = shard.index.try_emplace(revision);
  if (!is_new) {
    return;
  }
  // Evict records with the CLOCK algorithm until the new record fits. `hand` cycles through the
  // slots. If a slot's `used` flag is set, clear the flag and keep the record. Otherwise evict the
  // record.
  while (shard.bytes + cost > shard_bytes_max_ && shard.bytes > 0) {
    shard.hand = (shard.hand + 1) % shard.slots.size();
    Slot& slot = shard.slots[shard.hand];
    if (slot.record.empty()) {
      continue;
    }
    if (slot.used) {
      slot.used = false;
      continue;
    }
    Remove(shard, slot);
    // Prefetch the record in the next slot, which is likely to be evicted next. This avoids a CPU
    // cache miss when that record is freed.
    __builtin_prefetch(shard.slots[(shard.hand + 1) % shard.slots.size()].record.data(), 1);
  }
  uint32_t place;
  if (!shard.free.empty()) {
    place = shard.free.back();
    shard.free.pop_back();
  } else {
    place = static_cast<uint32_t>(shard.slots.size());
    shard.slots.emplace_back();
  }
  shard.slots[place] = {revision, std::move(record), false};
  entry->second = place;
  shard.bytes += cost;
}

}  // namespace mainstay::mvcc
