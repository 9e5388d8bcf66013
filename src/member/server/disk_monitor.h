// DiskMonitor measures the disks of the store and the WAL. It sets SharedState::disk_limit_bytes and
// the budgets in DiskState, requests garbage collections, and keeps the ballast.
//
// The "capacity" of a disk is its free space plus the member's own files. Old WAL segments, garbage
// and temporary files therefore do not change it.
//
// Threads     The task has its own thread, so that a hung disk delays nothing else.
// Errors      A disk whose free space is unknown counts as unlimited.
// Sources     docs/operations/disk-space.md, and decision D148.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

#include "base/common/log_limit.h"
#include "member/context/context.h"
#include "member/datadir/store_registry.h"
#include "member/replication/snapshot_receiver.h"
#include "member/space/space_state.h"

namespace mainstay::member {

class DiskMonitor : public Task {
 public:
  DiskMonitor(const Context& context,
              std::string wal_dir,
              const StoreRegistry& stores,
              const mvcc::Store& store,
              const SpaceState& space,
              const SnapshotReceiver& snapshots);

  bool RunOnce() override;
  bool HasMore() const override { return false; }
  MonoTime NextWake() const override { return next_; }

 private:
  // Remembers the highest value of the last one or two periods.
  struct RecentMax {
    // Adds `value`, and returns the maximum.
    int64_t Add(int64_t value, MonoTime now);
    std::chrono::nanoseconds period;
    MonoTime period_end{0};
    int64_t current = 0, previous = 0;
  };
  // The disk space of the member's files.
  struct Files {
    int64_t store() const { return values + tables + temporary + other; }
    int64_t values = 0, tables = 0, temporary = 0, other = 0;
    int64_t wal = 0, ballast = 0, wal_ballast = 0;
    int wal_segments = 0;
  };
  // What the store needs on the disk.
  struct Needs {
    int64_t values = 0;          // The value log without its garbage.
    int64_t rest = 0;            // RocksDB and the index checkpoint, without their garbage.
    int64_t tombstones = 0;      // The space to delete and compact all keys.
    int64_t copy = 0;            // The space to collect garbage.
    int64_t garbage = 0;         // The most that a collection can free.
    int64_t hidden_garbage = 0;  // The part of `garbage` that also counts in `values`.
  };
  // One look at the disks.
  struct Reading {
    // Returns the free space of the store's disk after a flush and beside a garbage collection.
    int64_t BesideCopy() const;
    int64_t applied = 0, wanted = 0, apply_wanted = 0;  // From DiskState.
    int64_t free = 0, wal_free = 0, unflushed = 0;
    Status listed;  // After an error, the fields below count no files.
    int64_t capacity = 0, wal_capacity = 0;
    Files files;
    Needs needs;
  };

  StatusOr<Files> ListFiles() const;
  // Runs the next seven steps in order.
  Status Measure(MonoTime now);
  Reading ReadDisks();
  // Returns the space that is spare for ordinary puts.
  int64_t SetBudgets(const Reading& reading);
  // Decides how much WAL to keep.
  void LimitWal(const Reading& reading, int64_t spare);
  // Returns how much the store can grow until it reaches the disk limit.
  int64_t SetLimits(const Reading& reading, MonoTime now);
  void RequestCollection(const Reading& reading, int64_t growth);
  Status RefillBallast(const Reading& reading);
  // Deletes data from a faulty store that has been replaced, if the store in use needs the space.
  Status ShrinkReplacedStore(const Reading& reading);

  // Returns true if `reading_` is still good enough. That saves an idle member the listing of files.
  bool MayKeepReading(MonoTime now) const;
  Needs NeedsOf(const Files& files);
  // Returns the space that garbage collection needs for a value log of `bytes`.
  int64_t CopyBytes(int64_t bytes) const;
  // Returns how much the store can grow on a disk with `capacity`. The result may be negative.
  int64_t GrowthMax(int64_t capacity, const Needs& needs) const;
  void WarnIfFailed(const Status& status);

  const Context& c_;
  DiskState& disk_;
  const std::string wal_dir_;
  const bool one_disk_;  // True if the WAL and the store share their space.
  const int64_t unit_;
  const StoreRegistry& stores_;
  const mvcc::Store& store_;
  const SpaceState& space_;
  const SnapshotReceiver& snapshots_;
  MonoTime next_{0};
  Reading reading_;  // The latest one.
  MonoTime reading_expires_{0};
  // The limit follows a loss of capacity slowly, because a lower limit can cost history.
  RecentMax lasting_capacity_{std::chrono::seconds(15)};
  // The space of a deleted file is missing from the capacity for a moment.
  RecentMax capacity_{std::chrono::seconds(1)}, wal_capacity_{std::chrono::seconds(1)};
  // The apparent garbage outside the value log that the last collection could not free, and the
  // number of compactions before that collection.
  int64_t residue_ = 0, residue_compactions_ = 0;
  bool requested_collection_ = false;
  LogLimit warnings_{std::chrono::minutes(1)}, shortage_warnings_{std::chrono::minutes(5)};
};

}  // namespace mainstay::member
