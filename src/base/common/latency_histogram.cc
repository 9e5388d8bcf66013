#include "base/common/latency_histogram.h"

#include <algorithm>
#include <cmath>

namespace mainstay {
namespace {

// The upper bound of bucket i is kFirstBucketSeconds * 2^(i / kBucketsPerDoubling).
constexpr double kFirstBucketSeconds = 10e-3 / 1024;
constexpr double kBucketsPerDoubling = 8;

}  // namespace

void LatencyHistogram::Record(double seconds) {
  const double doublings = std::log2(std::max(seconds / kFirstBucketSeconds, 1.0));
  const auto bucket = static_cast<size_t>(std::ceil(doublings * kBucketsPerDoubling));
  ++buckets_[std::min(bucket, buckets_.size() - 1)];
  ++count_;
  slowest_seconds_ = std::max(slowest_seconds_, seconds);
}

void LatencyHistogram::Add(const LatencyHistogram& other) {
  for (size_t i = 0; i < buckets_.size(); ++i) {
    buckets_[i] += other.buckets_[i];
  }
  count_ += other.count_;
  slowest_seconds_ = std::max(slowest_seconds_, other.slowest_seconds_);
}

LatencyHistogram::Summary LatencyHistogram::Summarize() const {
  return {count_, SecondsAt((count_ + 1) / 2), SecondsAt(std::max<uint64_t>(count_ * 99 / 100, 1)),
          slowest_seconds_};
}

double LatencyHistogram::SecondsAt(uint64_t rank) const {
  uint64_t seen = 0;
  for (size_t i = 0; i < buckets_.size(); ++i) {
    seen += buckets_[i];
    if (seen >= rank) {
      const double doublings = static_cast<double>(i) / kBucketsPerDoubling;
      return std::min(kFirstBucketSeconds * std::exp2(doublings), slowest_seconds_);
    }
  }
  return slowest_seconds_;
}

}  // namespace mainstay
