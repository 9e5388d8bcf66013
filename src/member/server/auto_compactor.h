// member::AutoCompactor decides when an automatic compaction is due and which revision it targets.
// It implements --auto-compaction-mode and --auto-compaction-retention with etcd's behavior. It
// does no I/O: the caller polls Tick(), proposes the compaction, and reports the result with
// Done().
//
// Threads     The class is not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "base/env/clock.h"
#include "member/state/options.h"

namespace mainstay::member {

class AutoCompactor {
 public:
  AutoCompactor(const Options& options, MonoTime now);

  // Returns the time at which Tick() next has work to do, or kNever if auto compaction is off.
  MonoTime next_tick() const { return next_tick_; }
  // Returns the revision to compact to if a compaction is due and `leader` is true. After returning
  // a revision, Tick() returns nullopt until Done() is called.
  // Followers must call Tick() too, because it records the store's revision over time. A follower
  // that becomes the leader then already knows which revision is one retention period old.
  std::optional<int64_t> Tick(MonoTime now, int64_t current_revision, bool leader);
  // Reports the result of the compaction to `revision`. The error "already compacted" counts as a
  // success, because the history is gone either way. After a failure, the next tick tries again.
  // In revision mode, that is five minutes later, as in etcd 3.7.
  void Done(int64_t revision, bool success, MonoTime now);

 private:
  // Returns the revision up to which the retention allows a compaction at this tick, if any.
  // In periodic mode, it also records `current_revision`.
  std::optional<int64_t> NextTarget(MonoTime now, int64_t current_revision);

  const AutoCompactionMode mode_;
  const std::chrono::nanoseconds period_;  // Periodic mode: the retention time.
  // Periodic mode: the time between two compactions. The first compaction waits for `period_`
  // instead.
  const std::chrono::nanoseconds interval_;
  // The time between two ticks. It is at least 1 ns, because the constructor divides by it.
  const std::chrono::nanoseconds tick_;
  const int64_t revisions_;  // Revision mode: the number of revisions to retain.
  // Periodic mode: the maximum length of `samples_`, chosen so that it spans one retention period.
  // That takes one sample more than there are ticks in the period.
  const size_t samples_max_;
  MonoTime next_tick_ = kNever;
  std::chrono::nanoseconds wait_;  // Time from the last successful compaction to the next one.
  MonoTime last_success_;
  int64_t last_revision_ = 0;
  bool outstanding_ = false;
  std::deque<int64_t> samples_;  // The store's revision at each tick, oldest first.
};

}  // namespace mainstay::member
