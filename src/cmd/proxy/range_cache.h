// RangeCache holds recent Range responses, from which the gRPC proxy serves serializable reads.
//
// Invariants  I1 A response is not stored if its keys were invalidated after its read started.
// Threads     All methods run on the proxy's event loop.
// Limits      The cache holds up to 2,048 responses (as in etcd) and 64 MiB, and evicts the oldest
//             first. An entry expires after five seconds, because writes that bypass the proxy do
//             not invalidate it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "cmd/proxy/key_space.h"

namespace mainstay::proxy {

class RangeCache {
 public:
  explicit RangeCache(MetricRegistry& metrics);

  // Returns the cached response for `cache_key` if it has not expired and its revision is at least
  // `revision_min`. A cache key consists of the request and the caller's metadata.
  std::optional<Buffer> Find(std::string_view cache_key, int64_t revision_min, MonoTime now);
  bool Has(std::string_view cache_key) const { return tickets_.contains(cache_key); }
  // Creates an empty entry before a read is sent to a member, and discards any cached response for
  // that key. Returns a ticket for Fill().
  uint64_t Reserve(std::string cache_key, KeyInterval keys, MonoTime now);
  // Stores the response to a reserved read, unless the entry has been invalidated or evicted since.
  void Fill(uint64_t ticket, Buffer response, int64_t revision);
  // Removes all entries, filled or not, whose keys overlap any of the `changed` ranges.
  void Invalidate(const std::vector<KeyInterval>& changed);

 private:
  struct CachedRange {
    std::string cache_key;
    KeyInterval keys;
    MonoTime expires;
    Buffer response{};
    int64_t revision = 0;  // 0 until Fill() is called.
    size_t bytes() const {
      return cache_key.size() + keys.key.size() + keys.end.size() + response.size();
    }
  };
  void Erase(uint64_t ticket);
  void Trim();

  Gauge& size_;
  Gauge& hits_;
  Gauge& misses_;
  std::map<uint64_t, CachedRange> ranges_;  // Keyed by ticket, so the oldest comes first.
  std::map<std::string_view, uint64_t> tickets_;  // Keyed by cache key.
  uint64_t last_ticket_ = 0;
  size_t bytes_ = 0;
};

}  // namespace mainstay::proxy
