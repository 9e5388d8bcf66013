// RecordSource fetches many encoded key-values at once, for a range or for a watcher's history. It
// takes them from the cache if possible, and reads the rest from the value log in address order.
//
// Threads     Not thread-safe.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "store/mvcc/published_state.h"

namespace mainstay::mvcc {

class RecordSource {
 public:
  explicit RecordSource(const Shared& shared) : shared_(shared) {}
  // Makes Read() add key-values to the cache, subject to RecordCache::Admits().
  void CacheAfter(uint8_t misses_min) { misses_min_ = misses_min; }

  // Fetches the encoded key-value of each item's `version`, and calls take(position, record, owner)
  // for each, in any order. Several items may have the same version. Returns the backend's error.
  //
  // - `position` is the item's index in `items`.
  // - `record` is the encoded key-value. It is valid only during the call.
  // - `owner` may be empty. If not, it is a Buffer with the bytes of `record`, which the callback
  //   can keep instead of making a copy.
  template <class Wanted, class Take>
  Status Read(std::span<const Wanted> items, const Take& take) {
    missed_.clear();
    for (size_t first = 0; first < items.size(); first += RecordCache::kBatchMax) {
      LookUp(items.subspan(first, std::min(RecordCache::kBatchMax, items.size() - first)));
      for (size_t i = 0; i < cached_.size(); ++i) {
        if (cached_[i].empty()) {
          missed_.emplace_back(items[first + i].version.address, first + i);
        } else {
          take(first + i, cached_[i].view(), cached_[i]);
        }
      }
      cached_.clear();
    }
    if (missed_.empty()) {
      return absl::OkStatus();
    }
    looks_up_ = cacheable() || missed_.size() < std::max(items.size(), RecordCache::kBatchMax);
    std::sort(missed_.begin(), missed_.end());
    refs_.clear();
    for (const auto& [address, position] : missed_) {
      if (refs_.empty() || refs_.back().address != address) {
        refs_.push_back(items[position].version.ref());
      }
    }
    auto next = missed_.begin();
    return shared_.backend.ReadRecords(nullptr, refs_, [&](size_t i, std::string_view record) {
      const Revision revision = items[next->second].version.revision();
      Buffer owner;
      if (cacheable() && shared_.cache.Admits(revision, record.size(), misses_min_)) {
        owner = Buffer::Copy(record);
        shared_.cache.Put(revision, owner);
      }
      for (; next != missed_.end() && next->first == refs_[i].address; ++next) {
        take(next->second, record, owner);
      }
    });
  }
  // Frees the working memory of Read().
  void ReleaseMemory() {
    cached_ = decltype(cached_)();
    missed_ = decltype(missed_)();
    refs_ = decltype(refs_)();
  }

 private:
  bool cacheable() const { return misses_min_ > 0; }
  template <class Wanted>
  void LookUp(std::span<const Wanted> items) {
    cached_.resize(items.size());
    if (looks_up_) {
      std::array<Revision, RecordCache::kBatchMax> revisions;
      std::transform(items.begin(), items.end(), revisions.begin(),
                     [](const Wanted& item) { return item.version.revision(); });
      shared_.cache.GetAll({revisions.data(), items.size()}, cached_.data(),
                           cacheable() ? RecordCache::Use::kRepeated : RecordCache::Use::kOnce);
    }
  }

  const Shared& shared_;
  uint8_t misses_min_ = 0;
  // False once a scan that is not cacheable has looked up many key-values and found none.
  bool looks_up_ = true;
  std::vector<Buffer> cached_;
  std::vector<std::pair<uint64_t, size_t>> missed_;  // Address and item index of each cache miss.
  std::vector<backend::RecordRef> refs_;
};

}  // namespace mainstay::mvcc
