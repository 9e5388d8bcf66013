// write_window.h explains the probe, the base latency, the target and the quiet clients.
#include "member/admission/write_window.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "base/common/check.h"
#include "base/common/metrics.h"

namespace mainstay::member {
namespace {

// What the target allows for queueing, beyond twice the reference latency. A longer queue makes
// larger batches and so more throughput, but every write has to wait behind it.
constexpr std::chrono::milliseconds kQueueingForThroughput{20};
constexpr std::chrono::milliseconds kQueueingForLatency{5};
// How long a measurement of the base latency is trusted. Each new one briefly costs throughput. A
// longer interval would notice later that the disk or the network has become slower.
constexpr std::chrono::seconds kCalibrationInterval{5};
// A first guess between the smallest and the largest window, which the probes then correct.
constexpr int64_t kInitialWindowCost = 1 << 20;
// The base latency follows a slower measurement only by this fraction, because a single slow sync
// says little about the pipeline.
constexpr int kBaseRiseDivisor = 4;
// The smallest window must count as small when it is full, or a backlog would end all measurements.
// This extra cost is for its last write, which can exceed the limit.
constexpr int64_t kSmallProbeExtraCost = 32 << 10;
// The smallest window holds kCostMin for each such period in the time that a sync takes. That is
// about 2.6 MB a second, or what a cluster of 5,000 nodes writes. A large window itself makes syncs
// longer, but only a disk that writes less than that could drive the window up in this way.
constexpr std::chrono::milliseconds kSyncTimePerCostMin{25};
// The latency of small writes is a mean of about this many probes. On a starved host, the minimum
// is far below what the smallest window achieves, and the window would never grow.
constexpr int kAveragedProbes = 8;
// The mean counts as outdated if it exceeds the latency of any probe by more than this factor. With
// a factor of 1, ordinary jitter would turn the mean into the minimum.
constexpr int kJitterMax = 3;
// The window protects a quiet client for this long after its last write. It must stay short between
// that client's writes, or each of them would find a long queue.
constexpr std::chrono::seconds kQuietClientMemory{5};
// A connection is quiet if its writes are small and this far apart on average, which is at most 125
// writes a second. A looser rule would make bulk writers quiet, and cost them throughput. The mean
// covers about kAveragedGaps gaps. A long gap counts as kCountedGapMax, so that a single pause does
// not make a busy connection quiet.
constexpr std::chrono::milliseconds kQuietGapMin{8};
constexpr std::chrono::nanoseconds kCountedGapMax = std::chrono::milliseconds(30);
constexpr int kAveragedGaps = 8;
constexpr size_t kQuietBytesMax = 16 << 10;

}  // namespace

bool QuietDetector::OnArrival(size_t bytes, MonoTime arrived) {
  previous_ = std::exchange(last_, arrived);
  mean_gap_ += (std::min(last_ - previous_, kCountedGapMax) - mean_gap_) / kAveragedGaps;
  return mean_gap_ >= kQuietGapMin && bytes <= kQuietBytesMax;
}

bool QuietDetector::OnCommitted(MonoTime arrived, MonoTime now) {
  // A client that waits for each response has sent nothing since this write, and its last gap is
  // about one latency. Half of that is enough, because latencies vary. The last write of a burst
  // can look the same, so two such writes must follow each other.
  const bool alone = last_ == arrived && 2 * (last_ - previous_) > now - arrived;
  return std::exchange(was_alone_, alone) && alone;
}

WriteWindow::WriteWindow(int64_t cost_max)
    : limit_max_(std::clamp(cost_max, kCostMin, kCostMax)),
      limit_(std::min(kInitialWindowCost, limit_max_)) {}

bool WriteWindow::HasSpace(MonoTime now) {
  // Only `limit_` counts here. A wait for the calibration does not show that the limit is too low.
  if (cost_ >= limit_ && probe_) {
    probe_->limited = true;
  }
  return cost_ < (now >= calibrate_at_ ? limit_min_ : limit_);
}

void WriteWindow::SetSyncTime(std::chrono::nanoseconds sync_time) {
  limit_min_ = std::clamp(kCostMin * (sync_time / kSyncTimePerCostMin), kCostMin, limit_max_);
  limit_ = std::max(limit_, limit_min_);
}

uint64_t WriteWindow::Start(size_t bytes, bool express, MonoTime now, int64_t extra_cost) {
  const auto size = static_cast<int64_t>(bytes);
  const Write write{size + kCostPerWrite + extra_cost, now, express};
  const uint64_t sequence = next_sequence();
  writes_.push_back(write);
  if (express) {
    // An express write is no probe, because the limit that a probe adapts does not apply to it.
    express_cost_ += write.cost;
    return sequence;
  }
  if (!probe_) {
    probe_ = {sequence, now};
  }
  // A probe is crowded only if a write starts that the smallest window would have held back. So a
  // single large write can still measure the base latency.
  probe_->crowded = probe_->crowded || cost_ >= limit_min_;
  cost_ += write.cost;
  probe_->small = probe_->small && cost_ <= limit_min_ + kSmallProbeExtraCost;
  return sequence;
}

void WriteWindow::OnCommitted(uint64_t sequence, Index index) {
  committed_.push_back({sequence, index});
}

void WriteWindow::OnApplied(Index applied, MonoTime now) {
  for (; !committed_.empty() && committed_.front().index <= applied; committed_.pop_front()) {
    const uint64_t sequence = committed_.front().sequence;
    if (probe_ && probe_->sequence == sequence) {
      Adapt(*probe_, now);
    }
    // Any earlier write that is still unfinished has been lost (I1).
    while (finished_ < sequence) {
      FinishOldest();
    }
  }
}

void WriteWindow::Abandon(MonoTime time) {
  while (!writes_.empty() && writes_.front().started < time) {
    FinishOldest();
  }
}

void WriteWindow::FinishOldest() {
  MS_CHECK(!writes_.empty());
  (writes_.front().express ? express_cost_ : cost_) -= writes_.front().cost;
  writes_.pop_front();
  ++finished_;
  if (probe_ && probe_->sequence == finished_) {
    probe_.reset();
  }
}

void WriteWindow::Adapt(const Probe& probe, MonoTime now) {
  const std::chrono::nanoseconds latency = now - probe.started;
  std::chrono::nanoseconds base = base_latency_.value_or(latency);
  std::chrono::nanoseconds small = small_latency_.value_or(latency);
  if (!probe.crowded) {
    base += (latency - base) / kBaseRiseDivisor;
    calibrate_at_ = now + kCalibrationInterval;
  }
  if (probe.small) {
    small += (latency - small) / kAveragedProbes;
  }
  // Both may have been measured while the CPU was busy, for example with the start of a flood. They
  // would then justify a long queue, so a much faster probe lowers them at once.
  base_latency_ = base = std::min(base, latency);
  small_latency_ = small = std::min(small, kJitterMax * latency);
  const bool has_quiet_client = now - kQuietClientMemory < last_quiet_client_;
  // The factor 2 leaves room for a write that waits for the running WAL sync before its own. A
  // quiet client's target ignores `base`, which may have been measured with a large write and would
  // justify a long queue. The other target takes the larger of the two, because a target below what
  // the smallest window achieves would keep the window from ever growing.
  const std::chrono::nanoseconds target = has_quiet_client
                                              ? 2 * small + kQueueingForLatency
                                              : 2 * std::max(base, small) + kQueueingForThroughput;
  // The limit grows only if it has held a write back. Otherwise it would reach its maximum under a
  // light load, and the next flood would fill it. It shrinks only if there was a queue, because a
  // smaller window cannot speed up a write that was slow by itself.
  if (latency < target ? probe.limited : probe.crowded) {
    // The next probe still sees the queue of the old limit, so each probe makes only half of the
    // step, which is the square root. The clamp keeps one outlier from doing more than halving the
    // limit, or raising it by about 40%.
    const double factor = std::sqrt(
        Seconds(target) / std::clamp(Seconds(latency), Seconds(target) / 2, Seconds(target) * 4));
    limit_ = std::clamp(static_cast<int64_t>(static_cast<double>(limit_) * factor), limit_min_,
                        limit_max_);
  }
}

}  // namespace mainstay::member
