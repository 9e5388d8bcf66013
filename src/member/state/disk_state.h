// DiskState holds what a member's threads share about its disk space: the current decisions
// (member/control/disk_plan.h), the costs that are charged against them, and requests for space.
//
// A measurement of the free space is always out of date. So the plan has budgets, and the raft
// thread charges each new entry against them. A flood cannot outrun the measurements, because the
// budgets then run out.
//
// Threads     All fields and methods are thread-safe, and none blocks.
// Sources     docs/operations/disk-space.md, and decision D148.
#pragma once

#include <atomic>
#include <cstdint>

#include "member/control/disk_plan.h"
#include "member/state/published.h"

namespace mainstay::member {

struct DiskState {
  bool short_of_space() const { return plan.Get().short_of_space(); }
  // Records that a write with `cost` has to wait for space.
  void Want(int64_t cost) {
    int64_t highest = wanted.load();
    while (highest < cost && !wanted.compare_exchange_weak(highest, cost)) {
    }
  }

  Published<DiskPlan> plan;        // Set by DiskMonitor.
  Published<DiskVerdict> verdict;  // Set by the raft thread.

  // ---- The costs since startup
  // Those of the entries that were added to the log, and that were applied. The raft thread adds them.
  std::atomic<int64_t> logged{0}, applied{0};
  // What entries have written beyond their own cost (see ExpansionGuard). The applier adds it.
  std::atomic<int64_t> expanded{0};
  // The value of `applied` at which the next measurement is due. The raft thread then resets it.
  std::atomic<int64_t> measure_at{kUnlimitedDisk};

  // ---- Requests to DiskMonitor
  // The highest cost that was passed to Want() since the last measurement.
  std::atomic<int64_t> wanted{0};
  // The free space that the next committed entry waits for, or 0. The applier sets it.
  std::atomic<int64_t> apply_wanted{0};
  // Set when work that frees space, or that the cluster waits for, does not fit.
  std::atomic<bool> needs_ballast{false};

  // The index of the last snapshot that did not fit, although the one before it had asked for space.
  std::atomic<uint64_t> oversized_snapshot{0};
  // The free space at the start of that snapshot. StoreRepair resets it, so that it judges each
  // failure once, and by the disk as it was then.
  std::atomic<int64_t> free_before_snapshot{0};

  // ---- Requests from DiskMonitor
  // Set to request a collection of all garbage. StoreJobs clears it afterward.
  std::atomic<bool> collecting{false};
};

}  // namespace mainstay::member
