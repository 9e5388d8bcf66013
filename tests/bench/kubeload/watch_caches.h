// WatchCaches models how reads wait for the watch caches of Kubernetes' API servers. While a read
// waits, its cache requests a progress notification, but at most every 100 ms. Not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <unordered_map>
#include <utility>

#include "tests/bench/latency.h"

namespace mainstay::bench {

class WatchCaches {
 public:
  // Adds the cache `id`, whose watch has reached `revision`. The other methods need a known `id`.
  void Add(int id, int64_t revision, std::function<void()> request_progress);
  // Calls `then` once the cache has reached `revision`, which may be at once.
  void Await(int id, int64_t revision, std::function<void()> then);
  // Reports that the cache's watch has reached `revision`, and ends the waits for it.
  void Advance(int id, int64_t revision);
  // Sends the progress requests that are due, and returns the time until it must be called again.
  Clock::duration RunTimers();
  // Returns the number of unfinished waits.
  int64_t waiting() const { return waiting_; }

 private:
  struct Cache {
    int64_t revision = 0;
    std::function<void()> request_progress;
    std::multimap<int64_t, std::function<void()>> waits{};  // By the revision that they need.
    bool pauses = false;  // True while the cache is in `pause_ends_`.
  };

  void RequestIfNeeded(Cache& cache);

  std::unordered_map<int, Cache> caches_;
  // When the caches that have just requested progress may do so again, earliest first.
  std::deque<std::pair<Clock::time_point, Cache*>> pause_ends_;
  int64_t waiting_ = 0;
};

}  // namespace mainstay::bench
