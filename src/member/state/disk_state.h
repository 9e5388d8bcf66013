// DiskState holds what a member's threads share about its disk space.
//
// A measurement of the free space is always out of date. So DiskMonitor turns it into budgets, and
// the raft thread charges each new entry against them. A flood cannot outrun the measurements,
// because the budgets then run out. The "cost" of an entry is the most disk space that it needs.
//
// Threads     All fields and methods are thread-safe, and none blocks.
// Sources     docs/operations/disk-space.md, and decision D148.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/common/time_types.h"

namespace mainstay::member {

// The size of a disk whose free space is unknown. Sums of a few such sizes do not overflow.
inline constexpr int64_t kUnlimitedDisk = int64_t{1} << 60;

// Returns the cost of `bytes` of entries. The WAL, the value log and RocksDB each get every key.
constexpr int64_t DiskCostOf(uint64_t bytes) {
  return 3 * static_cast<int64_t>(bytes);
}

struct DiskState {
  bool short_of_space() const { return catch_up_bytes_max.load() != kUnlimitedDisk; }

  // ---- Written by the raft thread
  // The cost of all entries since startup that were added to the log, and that were applied.
  std::atomic<int64_t> logged{0}, applied{0};
  // The highest cost of a write that has had to wait since the last measurement.
  std::atomic<int64_t> wanted{0};
  // True while this member takes or applies no entries for lack of space.
  std::atomic<bool> full{false};
  // True while many bytes of entries wait for a commit index that does not move.
  std::atomic<bool> commit_stalled{false};
  // On a leader that is short of space, the log index of the slowest follower that makes progress.
  std::atomic<uint64_t> followers_index{UINT64_MAX};

  // ---- Written by DiskMonitor
  // The value of `logged` at which no byte is free.
  std::atomic<int64_t> budget{kUnlimitedDisk};
  // The values of `logged` at which other members' large entries, and ordinary puts, have to wait.
  std::atomic<int64_t> entry_budget{kUnlimitedDisk}, put_budget{kUnlimitedDisk};
  // The highest cost of a put that fits once old WAL entries and garbage are freed.
  std::atomic<int64_t> put_cost_max{kUnlimitedDisk};
  // The space that is kept free for deleting all keys.
  std::atomic<int64_t> tombstone_bytes{0};
  // The value of `applied` at which the next measurement is due. The raft thread then resets it.
  std::atomic<int64_t> measure_at{kUnlimitedDisk};
  // How much WAL may be kept for followers that are not active.
  std::atomic<int64_t> catch_up_bytes_max{kUnlimitedDisk};
  // True if no WAL may be kept even for active followers.
  std::atomic<bool> critical{false};
  // True if the WAL has a segment besides the current one.
  std::atomic<bool> has_old_wal{false};
  // True if the store has no space to grow.
  std::atomic<bool> exhausted{false};
  // Like SharedState::disk_limit_bytes, but follows a loss of space at once.
  std::atomic<int64_t> current_limit{kUnlimitedDisk};
  // True if the requested garbage collection may raise the disk limit.
  std::atomic<bool> limit_may_rise{false};

  // ---- Written by EmergencyCompactor, from the other members' reports
  // The highest `put_cost_max` that enough other voters have to form a quorum.
  std::atomic<int64_t> quorum_put_cost_max{kUnlimitedDisk};
  // The time at which the reports behind `quorum_put_cost_max` were requested.
  std::atomic<MonoTime> reports_requested{MonoTime(0)};
  // The ID of a voter that had space while this member was `exhausted`, or 0.
  std::atomic<uint64_t> successor{0};

  // ---- Written by the apply thread
  // The free space that the next committed entry waits for, or 0.
  std::atomic<int64_t> apply_wanted{0};

  // ---- Written by several threads
  // DiskMonitor sets this to request a collection of all garbage. StoreJobs clears it afterward.
  std::atomic<bool> collecting{false};
  // True if the last such collection has failed.
  std::atomic<bool> collection_failed{false};
  // Set when the other members' reports may be out of date.
  std::atomic<bool> needs_reports{false};
  // Set when work that frees space, or that the cluster waits for, does not fit.
  std::atomic<bool> needs_ballast{false};
};

}  // namespace mainstay::member
