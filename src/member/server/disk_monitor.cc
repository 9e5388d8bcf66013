// This file measures and acts. member/control/disk_plan.h explains the decisions and the terms.
#include "member/server/disk_monitor.h"

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <utility>
#include <vector>

#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "member/datadir/ballast.h"
#include "member/datadir/data_dir.h"

namespace mainstay::member {
namespace {

// A measurement lists all files, which costs processor time. In a shortage, it is frequent anyway,
// because waiting writes can use freed space only after the next measurement. The intervals are
// round choices between the two costs. Heavy writing triggers earlier measurements through
// `measure_at`.
constexpr std::chrono::milliseconds kMeasureInterval{1000}, kMeasureIntervalInShortage{50};
// Even an idle member lists its files this often, in case MayKeepReadings() has missed a change.
constexpr std::chrono::seconds kIdleReadingAgeMax{10};

}  // namespace

DiskMonitor::DiskMonitor(const Context& context,
                         std::string wal_dir,
                         const StoreRegistry& stores,
                         const mvcc::Store& store,
                         const SpaceState& space,
                         const SnapshotReceiver& snapshots)
    : c_(context),
      disk_(context.shared.disk),
      wal_dir_(std::move(wal_dir)),
      stores_(stores),
      store_(store),
      space_(space),
      snapshots_(snapshots),
      readings_{.unit = c_.options.disk_unit(),
                .max_request_bytes = static_cast<int64_t>(
                    std::min<uint64_t>(c_.options.max_request_bytes, INT64_MAX)),
                .wal_segment_bytes = static_cast<int64_t>(c_.options.wal_segment_bytes),
                .garbage_bytes_min = c_.options.garbage_bytes_min,
                .one_disk = c_.files.ShareSpace(c_.member_dir, wal_dir_)} {}

bool DiskMonitor::RunOnce() {
  if (c_.shared.fatal.raised()) {
    // A due timer would otherwise run this task again and again until the process exits.
    next_ = kNever;
    return false;
  }
  // The raft thread asks for an early measurement by setting `measure_at` to kUnlimitedDisk. Writes
  // would otherwise use up their budget, and wait although there is space.
  if (c_.clock.Now() < next_ && disk_.measure_at.load() != kUnlimitedDisk) {
    return false;
  }
  // The ballast comes first. A write that waits for space may hold a lock of the store, for which
  // the measurement would wait too. On request, the ballast makes room for the waiting write and
  // for a small garbage collection. Otherwise it shrinks only below half a unit. The budgets leave
  // one unit free, so this member's own entries do not get there and use up the ballast. Another
  // program that fills the disk does, and the next WAL write could then fail.
  const int64_t needed = disk_.needs_ballast.exchange(false)
                             ? kGarbageUnitsMin * readings_.unit + disk_.wanted.load()
                             : readings_.unit / 2;
  for (const std::string* dir : {&c_.member_dir, &wal_dir_}) {
    if (FreeBytesOf(c_.files, *dir) < needed) {
      // This leaves the last quarter of the ballast, so that the member can still restart on a full
      // disk.
      WarnIfFailed(ShrinkBallast(c_.files, c_.options, *dir, /*at_startup=*/false));
    }
  }
  WarnIfFailed(Measure(c_.clock.Now()));
  if (disk_.short_of_space() || disk_.collecting.load()) {
    // The timer thread releases the WAL and starts collections, and `wal_grew` makes it do so at
    // once. Writes may be waiting for that space, so its next regular round is too late.
    c_.shared.wal_grew.store(true);
    c_.shared.timer.Wake();
  }
  next_ = c_.clock.Now() + (disk_.short_of_space() ? kMeasureIntervalInShortage : kMeasureInterval);
  return false;
}

void DiskMonitor::WarnIfFailed(const Status& status) {
  if (!status.ok() && warnings_.Allow(c_.clock.Now())) {
    MS_LOG(kWarn, "failed to measure or hold back disk space; trying again").Error(Message(status));
  }
}

StatusOr<DiskFiles> DiskMonitor::ListFiles() const {
  DiskFiles out;
  MS_ASSIGN_OR_RETURN(const std::vector<FileSize> store, c_.files.ListSizes(stores_.dir()));
  for (const auto& [name, bytes] : store) {
    (name.ends_with(".rec")   ? out.values
     : name.ends_with(".sst") ? out.tables
     : name.ends_with(".tmp") ? out.temporary
                              : out.other) += bytes;
  }
  MS_ASSIGN_OR_RETURN(const std::vector<FileSize> log, c_.files.ListSizes(wal_dir_));
  for (const auto& [name, bytes] : log) {
    out.wal += name.ends_with(".wal") ? bytes : 0;
    out.wal_segments += name.ends_with(".wal") ? 1 : 0;
    out.wal_ballast += name == kBallastName ? bytes : 0;
  }
  MS_ASSIGN_OR_RETURN(const std::vector<FileSize> member, c_.files.ListSizes(c_.member_dir));
  for (const auto& [name, bytes] : member) {
    out.ballast += name == kBallastName ? bytes : 0;
  }
  return out;
}

Status DiskMonitor::ReadDisks() {
  const std::shared_ptr<backend::Backend> backend = stores_.backend();
  DiskReadings& r = readings_;
  r.collecting = disk_.collecting.load();
  r.apply_wanted = disk_.apply_wanted.load();
  // Reset the demand, or one large write would keep the member freeing space forever. A write that
  // still waits asks again.
  r.wanted = disk_.wanted.exchange(0);
  // Read these before the free space. A write in between then counts twice, which is safe. In the
  // other order, it would be missing from both, and the budgets would be too high.
  r.applied = disk_.applied.load();
  r.expanded = disk_.expanded.load();
  r.unflushed = static_cast<int64_t>(backend->unflushed_bytes());
  // List the files before and after reading the free space, and count the smaller size. A file that
  // is created or deleted in between would otherwise count both as a file and as free space.
  const StatusOr<DiskFiles> before = ListFiles();
  r.free = FreeBytesOf(c_.files, c_.member_dir);
  r.wal_free = FreeBytesOf(c_.files, wal_dir_);
  const StatusOr<DiskFiles> after = ListFiles();
  r.listed = before.ok() && after.ok();
  r.files = r.listed ? *after : DiskFiles();
  if (r.listed) {
    const int64_t wal = std::min(before->wal, after->wal);
    // The capacity is the space that the member could use: what is free, and what its own files
    // take. The WAL's files count for the store's disk only if they are on it.
    r.wal_capacity = r.wal_free + wal;
    // Deleted files that a snapshot keeps open are not listed, but their space will come back.
    r.capacity = r.free + std::min(before->store(), after->store()) + after->ballast +
                 static_cast<int64_t>(backend->PinnedBytes()) + (r.one_disk ? wal : 0);
  }
  r.record_bytes = static_cast<int64_t>(backend->ValueLogBytes());
  r.live_table_bytes = static_cast<int64_t>(backend->LiveTableBytes());
  const mvcc::ReadView view = store_.View();
  const mvcc::Usage usage = view.UsageOfPrefix("");
  r.keys = usage.keys;
  r.key_bytes = usage.key_bytes;
  r.index_keys = view.index_size().keys;
  r.index_key_bytes = view.index_size().key_bytes;
  r.version_bytes = usage.bytes();
  r.store_bytes = space_.store_bytes();
  r.compactions = c_.shared.compactions.load();
  r.receiving_store = snapshots_.busy();
  return before.ok() ? after.status() : before.status();
}

bool DiskMonitor::MayKeepReadings(MonoTime now) const {
  const DiskReadings& r = readings_;
  // Applied entries change the files. A write that waits, or waited at the last measurement, needs
  // to learn of freed space at once.
  const bool is_usable = now < readings_expire_ && r.listed;
  const bool has_applied = r.applied != disk_.applied.load();
  const bool write_waits = r.wanted + r.apply_wanted + disk_.wanted + disk_.apply_wanted > 0;
  if (!is_usable || has_applied || write_waits) {
    return false;
  }
  // In these states, the member's files change even without writes.
  if (disk_.short_of_space() || history_.awaits_collection || snapshots_.busy()) {
    return false;
  }
  // Other programs may fill the disk, so the free space is read each time. That is cheap. On a
  // shared disk it always changes a little, so a change of less than 1% is ignored. That is safe
  // only above kShortageEndUnits, where such an error cannot hide a shortage.
  const auto is_ample_and_unchanged = [&](const std::string& dir, int64_t before) {
    return before > kShortageEndUnits * r.unit &&
           std::abs(FreeBytesOf(c_.files, dir) - before) < before / 100;
  };
  return is_ample_and_unchanged(c_.member_dir, r.free) &&
         is_ample_and_unchanged(wal_dir_, r.wal_free);
}

Status DiskMonitor::Measure(MonoTime now) {
  bool is_unlimited = FreeBytesOf(c_.files, c_.member_dir) == kUnlimitedDisk &&
                      FreeBytesOf(c_.files, wal_dir_) == kUnlimitedDisk;
  MS_PLANT(kIgnoreDisk, is_unlimited = true);
  // Neither disk reports its free space. The default plan limits nothing (see disk_monitor.h).
  if (is_unlimited) {
    disk_.plan.Set({});
    return absl::OkStatus();
  }
  Status listed;
  if (!MayKeepReadings(now)) {
    // A file system can run out of inodes while bytes are free, and the member would exit when it
    // cannot create a file. So it holds back a few, and replaces here those that it has used.
    c_.files.HoldInodes(c_.member_dir);
    c_.files.HoldInodes(wal_dir_);
    listed = ReadDisks();
    readings_expire_ = now + kIdleReadingAgeMax;
  }
  readings_.time = now;
  const DiskPlan previous = disk_.plan.Get();
  const DiskPlan plan = PlanDisk(history_, previous, readings_);
  disk_.plan.Set(plan);
  disk_.measure_at = plan.measure_at;
  if (plan.short_of_space() && !previous.short_of_space() && shortage_warnings_.Allow(now)) {
    MS_LOG(kWarn, "disk space is short; keeping less of the WAL and collecting garbage earlier")
        .Num("data-dir-free-bytes", readings_.free)
        .Num("wal-dir-free-bytes", readings_.wal_free);
  }
  MS_RETURN_IF_ERROR(listed);  // Only now, because writes need new budgets even after this error.
  if (plan.starts_collection) {
    // The timer thread starts the collection when it sees this flag.
    disk_.collecting = true;
  }
  if (plan.refills_ballast) {
    MS_RETURN_IF_ERROR(FillBallast(c_.files, c_.options, c_.member_dir));
  }
  if (plan.refills_wal_ballast) {
    MS_RETURN_IF_ERROR(FillBallast(c_.files, c_.options, wal_dir_));
  }
  return ShrinkReplacedStore(plan);
}

// A replaced store is kept for the operator to examine, but it lowers the disk limit. Without this
// step, a member could stay full for good after a repair.
Status DiskMonitor::ShrinkReplacedStore(const DiskPlan& plan) {
  // While the store is faulty, nothing has replaced it yet, and SnapshotReceiver decides what to
  // delete. `current_disk_limit` is used because it shows a loss of capacity at once, so this
  // evidence goes before an emergency compaction deletes history.
  if (!c_.shared.repair.store_ok() ||
      !Fill{readings_.store_bytes, plan.current_disk_limit}.almost_full()) {
    return absl::OkStatus();
  }
  // ShrinkFaultyStore() adds a fixed reserve to the goal. Asking for the space that is already free
  // thus frees that much more at each measurement, until the store is no longer almost full.
  const ShrinkGoal goal{.free_bytes = static_cast<uint64_t>(readings_.free)};
  return ShrinkFaultyStore(c_.files, c_.member_dir, stores_.dir(), goal).status();
}

}  // namespace mainstay::member
