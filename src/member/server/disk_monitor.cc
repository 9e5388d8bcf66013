#include "member/server/disk_monitor.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "member/datadir/ballast.h"

namespace mainstay::server {
namespace {

// These sizes are multiples of Options::disk_unit().
constexpr int64_t kKeptFromPutsUnits = 4;  // For deletes, compactions and lease renewals.
constexpr int64_t kGarbageUnitsMin = 4;    // Less garbage is not worth a collection.
constexpr int64_t kWalUnitsMin = 8;        // Two short segments.
// What a store at its limit leaves for the WAL, for garbage and for unflushed data.
constexpr int64_t kWorkingUnits = 16;
// A shortage begins when two WAL segments no longer fit. The gap to its end exceeds one segment.
constexpr int64_t kShortageBeginUnits = 128, kShortageEndUnits = 256;

constexpr std::chrono::milliseconds kMeasureInterval{1000}, kMeasureIntervalInShortage{50};
// A version's logical size exceeds its size in the value log by at least this much.
constexpr int64_t kLogicalOverheadBytes = 25;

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
      one_disk_(c_.files.ShareSpace(c_.member_dir, wal_dir_)),
      unit_(c_.options.disk_unit()),
      stores_(stores),
      store_(store),
      space_(space),
      snapshots_(snapshots) {}

int64_t DiskMonitor::RecentMax::Add(int64_t value, MonoTime now) {
  if (now >= period_end) {
    period_end = now + period;
    previous = std::exchange(current, 0);
  }
  current = std::max(current, value);
  return std::max(current, previous);
}

bool DiskMonitor::RunOnce() {
  if (c_.shared.fatal.raised()) {
    next_ = kNever;
    return false;
  }
  if (c_.clock.Now() < next_ && disk_.measure_at.load() != kUnlimitedDisk) {
    return false;
  }
  // The ballast comes first, because a write that waits for space may hold a lock of the store.
  const int64_t needed = disk_.needs_ballast.exchange(false)
                             ? kGarbageUnitsMin * unit_ + disk_.wanted.load()
                             : unit_ / 2;
  for (const std::string* dir : {&c_.member_dir, &wal_dir_}) {
    if (FreeBytesOf(c_.files, *dir) < needed) {
      WarnIfFailed(ShrinkBallast(c_.files, c_.options, *dir, /*at_startup=*/false));
    }
  }
  WarnIfFailed(Measure(c_.clock.Now()));
  if (disk_.short_of_space() || disk_.collecting.load()) {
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

StatusOr<DiskMonitor::Files> DiskMonitor::ListFiles() const {
  Files out;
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
    out.wal_ballast += name == kBallastName ? bytes : 0;
  }
  MS_ASSIGN_OR_RETURN(const std::vector<FileSize> member, c_.files.ListSizes(c_.member_dir));
  for (const auto& [name, bytes] : member) {
    out.ballast += name == kBallastName ? bytes : 0;
  }
  return out;
}

DiskMonitor::Needs DiskMonitor::NeedsOf(const Files& files) {
  const auto records = static_cast<int64_t>(stores_.backend()->ValueLogBytes());
  const mvcc::Usage usage = store_.View().UsageOfPrefix("");
  const int64_t live = std::min(records, usage.bytes() - kLogicalOverheadBytes * usage.keys);
  Needs needs;
  // Assume that the garbage is compressed as well as the rest.
  needs.values = std::min(usage.bytes(), static_cast<int64_t>(static_cast<double>(files.values) *
                                                              static_cast<double>(live + 1) /
                                                              static_cast<double>(records + 1)));
  // RocksDB and the index checkpoint hold each key once, so they need at most the logical size.
  const int64_t logical = space_.fill().bytes;
  const int64_t tables = std::min(files.tables, logical);
  // A delete writes its key to the value log and to RocksDB, and a compaction lists it once more.
  needs.tombstones = 3 * tables;
  needs.rest = tables + std::min(files.other, logical);
  const int64_t excess = files.tables + files.other - needs.rest;
  if (!disk_.collecting.load() && std::exchange(requested_collection_, false)) {
    residue_ = excess;
  }
  residue_ = c_.shared.compactions.load() == residue_compactions_ ? std::min(residue_, excess) : 0;
  needs.rest += residue_;
  needs.garbage = std::min(files.values - needs.values, records - live) + excess - residue_;
  return needs;
}

// Garbage collection copies one segment at a time. See the limits in store/backend/value_log.h.
int64_t DiskMonitor::CopyBytes(int64_t bytes) const {
  return std::max({c_.options.garbage_bytes_min, kGarbageUnitsMin * unit_,
                   std::min<int64_t>(bytes / 16, 1 << 30)});
}

int64_t DiskMonitor::GrowthMax(int64_t capacity, const Needs& needs) const {
  const int64_t request =
      DiskCostOf(std::min(c_.options.max_request_bytes, c_.options.wal_segment_bytes / 4));
  int64_t values = capacity - (kBallastUnits + kKeptFromPutsUnits + kWorkingUnits) * unit_ -
                   request - needs.rest - needs.tombstones;
  values -=
      std::min(values / 8, static_cast<int64_t>(c_.options.wal_segment_bytes));  // The reserve.
  values -= std::min(values / 2, CopyBytes(values));
  return values - needs.values;
}

Status DiskMonitor::Measure(MonoTime now) {
  if (MS_FAULT(kIgnoreDisk) || (FreeBytesOf(c_.files, c_.member_dir) == kUnlimitedDisk &&
                                FreeBytesOf(c_.files, wal_dir_) == kUnlimitedDisk)) {
    disk_.budget = disk_.entry_budget = disk_.put_budget = disk_.put_cost_max = kUnlimitedDisk;
    disk_.catch_up_bytes_max = kUnlimitedDisk;
    disk_.critical = disk_.should_hand_over = false;
    c_.shared.disk_limit_bytes = kNoLimit;
    return absl::OkStatus();
  }
  // Read these before the free space, so that no write is missing from both.
  const int64_t applied = disk_.applied.load();
  const std::shared_ptr<backend::Backend> backend = stores_.backend();
  const auto unflushed = static_cast<int64_t>(backend->unflushed_bytes());
  // List the files twice, so that the space of a new or a deleted file does not also count as free.
  const StatusOr<Files> before = ListFiles();
  const int64_t free = FreeBytesOf(c_.files, c_.member_dir);
  const int64_t wal_free = FreeBytesOf(c_.files, wal_dir_);
  const StatusOr<Files> after = ListFiles();
  const Files files = after.value_or(Files());
  const Needs needs = NeedsOf(files);

  const int64_t room = std::min(free - unflushed, wal_free);
  const int64_t copy = std::min(needs.values, CopyBytes(needs.values));
  const int64_t beside_copy = free - unflushed - std::max<int64_t>(copy - files.temporary, 0);
  const int64_t spare =
      std::min(beside_copy - needs.tombstones, wal_free) - kKeptFromPutsUnits * unit_;
  disk_.tombstone_bytes = needs.tombstones;
  disk_.budget = applied + room;
  disk_.put_budget = applied + spare;
  disk_.measure_at = applied + std::max(kWalUnitsMin * unit_, spare / 4);
  disk_.critical = room < kKeptFromPutsUnits * unit_;
  // Entries must not take the space of a running collection, unless it has already lost that space.
  const bool protects_copy = disk_.collecting.load() && beside_copy + unflushed > 0;
  disk_.entry_budget = applied + (protects_copy ? std::min(room, beside_copy) : room) - unit_;
  const int64_t wanted = disk_.wanted.exchange(0);
  LimitWal(spare - wanted);

  // The budgets are renewed even if the files cannot be listed. The limit then stays as it is.
  MS_RETURN_IF_ERROR(before.status());
  MS_RETURN_IF_ERROR(after.status());
  const int64_t wal = std::min(before->wal, files.wal);
  const int64_t capacity =
      capacity_.Add(free + std::min(before->store(), files.store()) + files.ballast +
                        static_cast<int64_t>(backend->PinnedBytes()) + (one_disk_ ? wal : 0),
                    now);
  const int64_t wal_spare = one_disk_ ? kUnlimitedDisk
                                      : wal_capacity_.Add(wal_free + wal, now) -
                                            (kKeptFromPutsUnits + kWalUnitsMin) * unit_;
  if (snapshots_.busy()) {
    lasting_capacity_.period_end =
        now + lasting_capacity_.period;  // One of the two stores will go.
  }
  const int64_t logical = space_.fill().bytes;
  const int64_t growth = GrowthMax(lasting_capacity_.Add(capacity, now), needs);
  c_.shared.disk_limit_bytes = wal_spare < 0 ? 0 : std::max<int64_t>(logical + growth, 0);
  disk_.put_cost_max =
      std::min(wal_spare, capacity - files.ballast - needs.values - needs.rest - needs.tombstones -
                              copy - (kKeptFromPutsUnits + kWalUnitsMin) * unit_);
  disk_.should_hand_over = std::min(GrowthMax(capacity, needs), wal_spare) <= 0 &&
                           space_.quorum_disk_limit() > logical + kWorkingUnits * unit_;

  // Collect once that would at least double the space that is left.
  const int64_t left =
      std::min(growth, beside_copy - needs.tombstones - kWorkingUnits * unit_ - wanted);
  if (needs.garbage >= std::max(left, (disk_.critical.load() ? 1 : kGarbageUnitsMin) * unit_) &&
      !disk_.collecting.exchange(true)) {
    requested_collection_ = true;
    residue_compactions_ = c_.shared.compactions.load();
  }
  const auto refill = [&](const std::string& dir, int64_t size, int64_t available) {
    const int64_t missing = kBallastUnits * unit_ - size;
    return missing > 0 && available > missing + kWorkingUnits * unit_
               ? FillBallast(c_.files, c_.options, dir)
               : Status();
  };
  MS_RETURN_IF_ERROR(refill(c_.member_dir, files.ballast,
                            disk_.collecting.load() ? beside_copy : free - unflushed));
  return one_disk_ ? Status() : refill(wal_dir_, files.wal_ballast, wal_free);
}

void DiskMonitor::LimitWal(int64_t spare) {
  const bool was_short = disk_.short_of_space();
  const bool is_short = spare < (was_short ? kShortageEndUnits : kShortageBeginUnits) * unit_;
  disk_.catch_up_bytes_max =
      is_short ? std::max<int64_t>(spare - kWalUnitsMin * unit_, 0) / 2 : kUnlimitedDisk;
  if (is_short && !was_short && shortage_warnings_.Allow(c_.clock.Now())) {
    MS_LOG(kWarn, "disk space is short; keeping less of the WAL and collecting garbage earlier")
        .Num("data-dir-free-bytes", FreeBytesOf(c_.files, c_.member_dir))
        .Num("wal-dir-free-bytes", FreeBytesOf(c_.files, wal_dir_));
  }
}

}  // namespace mainstay::server
