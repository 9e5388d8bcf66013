#include "member/datadir/recent_syncs.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "base/common/metrics.h"

namespace mainstay::server {
namespace {

constexpr std::chrono::seconds kSyncPeriodMin{30};
constexpr uint64_t kSyncsPerPeriodMin = 20;
// The upper bound of bucket i is kFastestSyncSeconds * 2^(i / kBucketsPerDoubling).
constexpr double kFastestSyncSeconds = 10e-3 / 1024;
constexpr double kBucketsPerDoubling = 8;

}  // namespace

void RecentSyncs::Record(MonoTime began, MonoTime ended) {
  const double seconds = Seconds(ended - began);
  const double doublings = std::log2(std::max(seconds / kFastestSyncSeconds, 1.0));
  const auto bucket = static_cast<size_t>(std::ceil(doublings * kBucketsPerDoubling));
  MutexLock lock(mu_);
  if (current_.count >= kSyncsPerPeriodMin && began - current_.began >= kSyncPeriodMin) {
    previous_ = std::exchange(current_, {});
  }
  if (current_.count++ == 0) {
    current_.began = began;
  }
  current_.slowest_seconds = std::max(current_.slowest_seconds, seconds);
  ++current_.buckets[std::min(bucket, kBuckets - 1)];
}

RecentSyncs::Summary RecentSyncs::Summarize() const {
  std::array<uint64_t, kBuckets> at_most{};  // The number of syncs up to each bucket's bound.
  Summary out;
  {
    MutexLock lock(mu_);
    for (size_t i = 0; i < kBuckets; ++i) {
      out.count += uint64_t{previous_.buckets[i]} + current_.buckets[i];
      at_most[i] = out.count;
    }
    out.since = previous_.count > 0 ? previous_.began : current_.began;
    out.slowest_seconds = std::max(previous_.slowest_seconds, current_.slowest_seconds);
  }
  // Returns the duration of the `rank`th fastest sync.
  const auto duration_of = [&](uint64_t rank) {
    const auto bucket = std::ranges::lower_bound(at_most, std::max<uint64_t>(rank, 1));
    const double doublings = static_cast<double>(bucket - at_most.begin()) / kBucketsPerDoubling;
    return std::min(kFastestSyncSeconds * std::exp2(doublings), out.slowest_seconds);
  };
  out.median_seconds = duration_of((out.count + 1) / 2);
  out.p99_seconds = duration_of(out.count * 99 / 100);
  return out;
}

}  // namespace mainstay::server
