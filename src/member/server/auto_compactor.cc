#include "member/server/auto_compactor.h"

#include <algorithm>

namespace mainstay::member {
namespace {

using std::chrono::nanoseconds;
constexpr nanoseconds kIntervalMax = std::chrono::hours(1);
constexpr nanoseconds kRevisionTick = std::chrono::minutes(5);
constexpr int64_t kTicksPerInterval = 10;

AutoCompactionMode EffectiveMode(const Options& o) {
  if (o.auto_compaction_mode == AutoCompactionMode::kPeriodic &&
      o.auto_compaction_retention.count() > 0) {
    return AutoCompactionMode::kPeriodic;
  }
  if (o.auto_compaction_mode == AutoCompactionMode::kRevision && o.auto_compaction_revisions > 0) {
    return AutoCompactionMode::kRevision;
  }
  return AutoCompactionMode::kOff;  // A retention of 0 turns auto compaction off.
}

}  // namespace

AutoCompactor::AutoCompactor(const Options& options, MonoTime now)
    : mode_(EffectiveMode(options)),
      period_(options.auto_compaction_retention),
      interval_(std::min(period_, kIntervalMax)),
      tick_(mode_ == AutoCompactionMode::kRevision
                ? kRevisionTick
                : std::max(interval_ / kTicksPerInterval, nanoseconds(1))),
      revisions_(options.auto_compaction_revisions),
      samples_max_(static_cast<size_t>(period_ / tick_) + 1),
      wait_(period_),
      last_success_(now) {
  if (mode_ == AutoCompactionMode::kPeriodic) {
    next_tick_ = now;  // Tick immediately, to record the store's current revision.
  } else if (mode_ == AutoCompactionMode::kRevision) {
    next_tick_ = now + tick_;
  }
}

std::optional<int64_t> AutoCompactor::Tick(MonoTime now, int64_t current_revision, bool leader) {
  if (now < next_tick_) {
    return std::nullopt;
  }
  next_tick_ = now + tick_;
  return mode_ == AutoCompactionMode::kPeriodic ? TickPeriodic(now, current_revision, leader)
                                                : TickRevision(current_revision, leader);
}

std::optional<int64_t> AutoCompactor::TickPeriodic(MonoTime now,
                                                   int64_t current_revision,
                                                   bool leader) {
  std::optional<int64_t> due;
  // Compact to the oldest revision in `samples_`, which holds the store's revision at each tick.
  // Read that revision before appending the current one, because appending may evict the oldest.
  // The target is then always at least one retention period old.
  if (!samples_.empty() && leader && !outstanding_ && now - last_success_ >= wait_ &&
      samples_.front() != last_revision_) {
    due = samples_.front();
    wait_ = interval_;
    outstanding_ = true;
  }
  samples_.push_back(current_revision);
  if (samples_.size() > samples_max_) {
    samples_.pop_front();
  }
  return due;
}

std::optional<int64_t> AutoCompactor::TickRevision(int64_t current_revision, bool leader) {
  const int64_t target = current_revision - revisions_;
  if (!leader || outstanding_ || target <= 0 || target == last_revision_) {
    return std::nullopt;
  }
  outstanding_ = true;
  return target;
}

void AutoCompactor::Done(int64_t revision, bool success, MonoTime now) {
  outstanding_ = false;
  if (success) {
    last_revision_ = revision;
    last_success_ = now;
  }
}

}  // namespace mainstay::member
