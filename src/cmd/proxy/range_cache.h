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
  RangeCache(MetricRegistry& metrics, size_t bytes_max);

  // Returns the cached response for `cache_key` if it has not expired and its revision is at least
  // `revision_min`. A cache key consists of the Range request and the client's auth token and
  // require-leader flag, so different users never share a response.
  std::optional<Buffer> Find(std::string_view cache_key, int64_t revision_min, MonoTime now);
  bool Has(std::string_view cache_key) const { return tickets_.contains(cache_key); }
  // Creates an empty cache entry for a read that is about to be sent to a member, and discards any
  // cached response for `cache_key`. A concurrent write invalidates the empty entry, which keeps a
  // stale response out of the cache. Returns a ticket that identifies the entry for Fill().
  uint64_t Reserve(std::string cache_key, KeyInterval keys, MonoTime now);
  // Stores `response` in the entry that Reserve() created. Does nothing if that entry has been
  // invalidated or evicted in the meantime.
  void Fill(uint64_t ticket, Buffer response, int64_t revision);
  // Removes the cached responses that overlap any of the `changed` key ranges. Also removes the
  // empty entries of overlapping reads in progress, so that their possibly stale responses are not
  // cached.
  void Invalidate(const std::vector<KeyInterval>& changed);

 private:
  struct CachedRange {
    std::string cache_key;
    KeyInterval keys;
    MonoTime expires;
    Buffer response{};
    int64_t revision = 0;  // The revision of the cached response, or 0 until Fill() has stored one.
    size_t bytes() const {
      return cache_key.size() + keys.key.size() + keys.end.size() + response.size();
    }
  };
  void Erase(uint64_t ticket);
  void Trim();

  const size_t bytes_max_;
  Gauge& size_;
  Gauge& hits_;
  Gauge& misses_;
  // The cache entries, keyed by a sequence number (the ticket that Reserve() returned). The oldest
  // entry therefore comes first.
  std::map<uint64_t, CachedRange> ranges_;
  // An index into `ranges_`, for finding an entry by its CachedRange::cache_key.
  std::map<std::string_view, uint64_t> tickets_;
  uint64_t last_ticket_ = 0;
  size_t bytes_ = 0;
};

}  // namespace mainstay::proxy
