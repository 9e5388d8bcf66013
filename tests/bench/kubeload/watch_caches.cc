#include "tests/bench/kubeload/watch_caches.h"

#include <chrono>

namespace mainstay::bench {
namespace {

constexpr auto kProgressRequestPeriod = std::chrono::milliseconds(100);

}  // namespace

void WatchCaches::Add(int id, int64_t revision, std::function<void()> request_progress) {
  caches_.emplace(id, Cache{.revision = revision, .request_progress = std::move(request_progress)});
}

void WatchCaches::Await(int id, int64_t revision, std::function<void()> then) {
  Cache& cache = caches_.at(id);
  if (revision <= cache.revision) {
    then();
    return;
  }
  cache.waits.emplace(revision, std::move(then));
  ++waiting_;
  RequestIfNeeded(cache);
}

void WatchCaches::Advance(int id, int64_t revision) {
  Cache& cache = caches_.at(id);
  cache.revision = revision;
  while (!cache.waits.empty() && cache.waits.begin()->first <= revision) {
    --waiting_;
    cache.waits.extract(cache.waits.begin()).mapped()();
  }
}

Clock::duration WatchCaches::RunTimers() {
  while (!pause_ends_.empty()) {
    const auto [end, cache] = pause_ends_.front();
    if (const Clock::duration left = end - Clock::now(); left.count() > 0) {
      return left;
    }
    pause_ends_.pop_front();
    cache->pauses = false;
    RequestIfNeeded(*cache);
  }
  return Clock::duration::max();
}

void WatchCaches::RequestIfNeeded(Cache& cache) {
  if (!cache.waits.empty() && !cache.pauses) {
    cache.pauses = true;
    pause_ends_.emplace_back(Clock::now() + kProgressRequestPeriod, &cache);
    cache.request_progress();
  }
}

}  // namespace mainstay::bench
