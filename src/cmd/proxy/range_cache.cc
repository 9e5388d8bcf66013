#include "cmd/proxy/range_cache.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace mainstay::proxy {
namespace {

constexpr size_t kCachedRangesMax = 2048;
constexpr std::chrono::seconds kCacheAgeMax{5};

}  // namespace

RangeCache::RangeCache(MetricRegistry& metrics, size_t bytes_max)
    : bytes_max_(bytes_max),
      size_(metrics.AddGauge("etcd_grpc_proxy_cache_keys_total", "Ranges in the cache.")),
      hits_(metrics.AddGauge("etcd_grpc_proxy_cache_hits_total", "Ranges served from the cache.")),
      misses_(metrics.AddGauge("etcd_grpc_proxy_cache_misses_total",
                               "Serializable ranges sent to a member.")) {}

std::optional<Buffer> RangeCache::Find(std::string_view cache_key,
                                       int64_t revision_min,
                                       MonoTime now) {
  if (const auto found = tickets_.find(cache_key); found != tickets_.end()) {
    const CachedRange& range = ranges_.at(found->second);
    if (range.revision > 0 && range.revision >= revision_min && now < range.expires) {
      hits_.Add(1);
      return range.response;
    }
  }
  misses_.Add(1);
  return std::nullopt;
}

uint64_t RangeCache::Reserve(std::string cache_key, KeyInterval keys, MonoTime now) {
  if (const auto found = tickets_.find(cache_key); found != tickets_.end()) {
    // If an identical read is still waiting for its response, reuse that read's empty cache entry.
    // Replacing the entry would prevent that response from being cached. Under a steady flow of
    // identical reads, no response would ever be cached.
    if (const CachedRange& range = ranges_.at(found->second);
        range.revision == 0 && now < range.expires) {
      return found->second;
    }
    Erase(found->second);
  }
  CachedRange& range = ranges_[++last_ticket_];
  range = {std::move(cache_key), std::move(keys), now + kCacheAgeMax};
  tickets_[range.cache_key] = last_ticket_;
  bytes_ += range.bytes();
  Trim();
  return last_ticket_;
}

void RangeCache::Fill(uint64_t ticket, Buffer response, int64_t revision) {
  const auto found = ranges_.find(ticket);
  if (found == ranges_.end() || revision < found->second.revision ||
      response.size() > bytes_max_ / 4) {
    return;
  }
  bytes_ += response.size() - found->second.response.size();
  found->second.response = std::move(response);
  found->second.revision = revision;
  Trim();
}

void RangeCache::Invalidate(const std::vector<KeyInterval>& changed) {
  for (auto next = ranges_.begin(); !changed.empty() && next != ranges_.end();) {
    const auto range = next++;
    const auto overlaps = [&](const KeyInterval& keys) {
      return keys.Overlaps(range->second.keys);
    };
    if (std::any_of(changed.begin(), changed.end(), overlaps)) {
      Erase(range->first);
    }
  }
  Trim();
}

void RangeCache::Erase(uint64_t ticket) {
  const auto node = ranges_.extract(ticket);
  bytes_ -= node.mapped().bytes();
  tickets_.erase(node.mapped().cache_key);
}

void RangeCache::Trim() {
  while (ranges_.size() > kCachedRangesMax || bytes_ > bytes_max_) {
    Erase(ranges_.begin()->first);
  }
  size_.Set(static_cast<double>(ranges_.size()));
}

}  // namespace mainstay::proxy
