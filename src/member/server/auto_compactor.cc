#include "member/server/auto_compactor.h"

#include <algorithm>

namespace mainstay::member {
namespace {

using std::chrono::nanoseconds;
// The three values are etcd's, so that the same flags keep the same history. With a long retention,
// compacting every hour keeps the store from holding two retention periods. Ten samples per
// interval keep the target revision close to the retention. In revision mode, the five minutes
// trade the surplus history against the number of compactions.
constexpr nanoseconds kIntervalMax = std::chrono::hours(1);
constexpr nanoseconds kRevisionTick = std::chrono::minutes(5);
constexpr int64_t kTicksPerInterval = 10;

}  // namespace

AutoCompactor::AutoCompactor(const Options& options, MonoTime now)
    : mode_(options.auto_compaction_mode),
      period_(options.auto_compaction_retention),
      interval_(std::min(period_, kIntervalMax)),
      tick_(mode_ == AutoCompactionMode::kRevision
                ? kRevisionTick
                : std::max(interval_ / kTicksPerInterval, nanoseconds(1))),
      revisions_(options.auto_compaction_revisions),
      samples_max_(static_cast<size_t>(period_ / tick_) + 1),
      wait_(period_),
      last_success_(now) {
  // A retention of 0 turns auto compaction off.
  if (mode_ == AutoCompactionMode::kPeriodic && period_.count() > 0) {
    next_tick_ = now;  // Tick immediately, to record the store's current revision.
  } else if (mode_ == AutoCompactionMode::kRevision && revisions_ > 0) {
    next_tick_ = now + tick_;
  }
}

std::optional<int64_t> AutoCompactor::Tick(MonoTime now, int64_t current_revision, bool leader) {
  if (now < next_tick_) {
    return std::nullopt;
  }
  next_tick_ = now + tick_;
  const std::optional<int64_t> target = NextTarget(now, current_revision);
  // Only the leader compacts, so that each compaction is proposed once. An idle store yields the
  // same target again, which would only fail as already compacted. A second proposal while one is
  // outstanding would only add load to a cluster that is already slow.
  const bool has_new_target = target && target != last_revision_;
  if (!has_new_target || !leader || outstanding_) {
    return std::nullopt;
  }
  // Only the first compaction waits for a whole retention period, because no sample is old enough
  // before that.
  wait_ = interval_;
  outstanding_ = true;
  return target;
}

std::optional<int64_t> AutoCompactor::NextTarget(MonoTime now, int64_t current_revision) {
  if (mode_ == AutoCompactionMode::kRevision) {
    const int64_t target = current_revision - revisions_;
    // A store with fewer revisions than the retention has nothing to compact.
    return target > 0 ? std::optional(target) : std::nullopt;
  }
  std::optional<int64_t> due;
  // Compact to the oldest revision in `samples_`, which holds the store's revision at each tick.
  // Read that revision before appending the current one, because appending may evict the oldest.
  // The target is then always at least one retention period old.
  if (!samples_.empty() && now - last_success_ >= wait_) {
    due = samples_.front();
  }
  samples_.push_back(current_revision);
  if (samples_.size() > samples_max_) {
    samples_.pop_front();
  }
  return due;
}

void AutoCompactor::Done(int64_t revision, bool success, MonoTime now) {
  outstanding_ = false;
  if (success) {
    last_revision_ = revision;
    last_success_ = now;
  }
}

}  // namespace mainstay::member
