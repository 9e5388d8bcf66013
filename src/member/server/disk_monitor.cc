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

// These sizes are multiples of Options::disk_unit().
constexpr int64_t kKeptFromPutsUnits = 4;  // For deletes, compactions and lease renewals.
constexpr int64_t kGarbageUnitsMin = 4;    // Less garbage is not worth a collection.
constexpr int64_t kWalUnitsMin = 8;        // Two short segments.
// What a store at its limit leaves for the WAL, for garbage and for unflushed data.
constexpr int64_t kWorkingUnits = 16;
// A shortage begins when two WAL segments no longer fit. The gap to its end exceeds one segment.
constexpr int64_t kShortageBeginUnits = 128, kShortageEndUnits = 256;

constexpr std::chrono::milliseconds kMeasureInterval{1000}, kMeasureIntervalInShortage{50};
constexpr std::chrono::seconds kIdleReadingAgeMax{10};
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
    out.wal_segments += name.ends_with(".wal") ? 1 : 0;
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
  const auto live_tables = static_cast<int64_t>(stores_.backend()->LiveTableBytes());
  const int64_t tables = std::min(live_tables, logical);
  // A delete writes its key to the value log and to RocksDB, and a compaction lists it once more.
  needs.tombstones = 3 * tables;
  needs.rest = tables + std::min(files.other, logical);
  const int64_t excess = live_tables + files.other - needs.rest;
  if (!disk_.collecting.load() && std::exchange(requested_collection_, false)) {
    residue_ = excess;
  }
  residue_ = c_.shared.compactions.load() == residue_compactions_ ? std::min(residue_, excess) : 0;
  needs.rest += residue_;
  needs.copy = std::min(needs.values, CopyBytes(needs.values));
  // The garbage may not be compressed at all. Only a collection can tell.
  const int64_t dead_values = std::min(files.values, records - live);
  needs.garbage = dead_values + excess - residue_;
  needs.hidden_garbage = std::max<int64_t>(dead_values - (files.values - needs.values), 0);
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
    disk_.current_limit = kUnlimitedDisk;
    disk_.critical = disk_.exhausted = disk_.limit_may_rise = false;
    c_.shared.disk_limit_bytes = kNoLimit;
    return absl::OkStatus();
  }
  if (!MayKeepReading(now)) {
    reading_ = ReadDisks();
    reading_expires_ = now + kIdleReadingAgeMax;
  }
  const Reading& reading = reading_;
  const int64_t spare = SetBudgets(reading);
  LimitWal(reading, spare - reading.wanted);
  // The budgets are renewed even if the files cannot be listed. The limit then stays as it is.
  MS_RETURN_IF_ERROR(reading.listed);
  const int64_t growth = SetLimits(reading, now);
  RequestCollection(reading, growth);
  MS_RETURN_IF_ERROR(RefillBallast(reading));
  return ShrinkReplacedStore(reading);
}

Status DiskMonitor::ShrinkReplacedStore(const Reading& reading) {
  if (!c_.shared.repair.store_ok() ||
      !Fill{space_.fill().bytes, disk_.current_limit.load()}.almost_full()) {
    return absl::OkStatus();
  }
  const ShrinkGoal goal{.free_bytes = static_cast<uint64_t>(reading.free)};
  return ShrinkFaultyStore(c_.files, c_.member_dir, stores_.dir(), goal).status();
}

bool DiskMonitor::MayKeepReading(MonoTime now) const {
  const auto steady = [this](const std::string& dir, int64_t before) {
    return before > kShortageEndUnits * unit_ &&
           std::abs(FreeBytesOf(c_.files, dir) - before) < before / 100;
  };
  return now < reading_expires_ && reading_.listed.ok() &&
         reading_.applied == disk_.applied.load() &&
         reading_.wanted + reading_.apply_wanted + disk_.wanted.load() +
                 disk_.apply_wanted.load() ==
             0 &&
         !disk_.short_of_space() && !requested_collection_ && !snapshots_.busy() &&
         steady(c_.member_dir, reading_.free) && steady(wal_dir_, reading_.wal_free);
}

int64_t DiskMonitor::Reading::BesideCopy() const {
  return free - unflushed - std::max<int64_t>(needs.copy - files.temporary, 0);
}

DiskMonitor::Reading DiskMonitor::ReadDisks() {
  const std::shared_ptr<backend::Backend> backend = stores_.backend();
  Reading out;
  out.apply_wanted = disk_.apply_wanted.load();
  out.wanted = disk_.wanted.exchange(0);
  // Read these two before the free space, so that no write is missing from both.
  out.applied = disk_.applied.load();
  out.unflushed = static_cast<int64_t>(backend->unflushed_bytes());
  // List the files twice, so that the space of a new or a deleted file does not also count as free.
  const StatusOr<Files> before = ListFiles();
  out.free = FreeBytesOf(c_.files, c_.member_dir);
  out.wal_free = FreeBytesOf(c_.files, wal_dir_);
  const StatusOr<Files> after = ListFiles();
  out.listed = before.ok() ? after.status() : before.status();
  if (out.listed.ok()) {
    out.files = *after;
    const int64_t wal = std::min(before->wal, after->wal);
    out.wal_capacity = out.wal_free + wal;
    out.capacity = out.free + std::min(before->store(), after->store()) + after->ballast +
                   static_cast<int64_t>(backend->PinnedBytes()) + (one_disk_ ? wal : 0);
  }
  out.needs = NeedsOf(out.files);
  return out;
}

int64_t DiskMonitor::SetBudgets(const Reading& reading) {
  const int64_t room = std::min(reading.free - reading.unflushed, reading.wal_free);
  const int64_t beside_copy = reading.BesideCopy();
  const int64_t spare =
      std::min(beside_copy - reading.needs.tombstones - reading.apply_wanted, reading.wal_free) -
      kKeptFromPutsUnits * unit_;
  disk_.tombstone_bytes = reading.needs.tombstones;
  disk_.budget = reading.applied + room;
  disk_.put_budget = reading.applied + spare;
  disk_.measure_at = reading.applied + std::max(kWalUnitsMin * unit_, spare / 4);
  disk_.critical = room < kKeptFromPutsUnits * unit_;
  // Entries must not take the space of a running collection, unless it has already lost that space.
  const bool protects_copy = disk_.collecting.load() && beside_copy + reading.unflushed > 0;
  disk_.entry_budget = reading.applied + (protects_copy ? std::min(room, beside_copy) : room) -
                       reading.apply_wanted - unit_;
  return spare;
}

int64_t DiskMonitor::SetLimits(const Reading& reading, MonoTime now) {
  const Needs& needs = reading.needs;
  const int64_t kept = (kKeptFromPutsUnits + kWalUnitsMin) * unit_;
  const int64_t capacity = capacity_.Add(reading.capacity, now);
  const int64_t wal_spare =
      one_disk_ ? kUnlimitedDisk : wal_capacity_.Add(reading.wal_capacity, now) - kept;
  if (snapshots_.busy()) {
    // One of the two stores will go.
    lasting_capacity_.period_end = now + lasting_capacity_.period;
  }
  const int64_t logical = space_.fill().bytes;
  const int64_t growth = GrowthMax(lasting_capacity_.Add(capacity, now), needs);
  c_.shared.disk_limit_bytes = wal_spare < 0 ? 0 : std::max<int64_t>(logical + growth, 0);
  disk_.current_limit =
      !one_disk_ && reading.wal_capacity <= kept ? 0 : logical + GrowthMax(reading.capacity, needs);
  disk_.put_cost_max = std::min(wal_spare, capacity - kBallastUnits * unit_ - needs.values -
                                               needs.rest - needs.tombstones - needs.copy - kept);
  disk_.exhausted =
      std::min(GrowthMax(capacity, needs), wal_spare) <= 0 || reading.apply_wanted > 0;
  return growth;
}

void DiskMonitor::RequestCollection(const Reading& reading, int64_t growth) {
  const Needs& needs = reading.needs;
  // Collect once that could double the space that is left.
  const int64_t left =
      std::min(growth, reading.BesideCopy() - needs.tombstones - kWorkingUnits * unit_ -
                           std::max(reading.wanted, reading.apply_wanted));
  const bool due =
      needs.garbage >= std::max(left, (disk_.critical.load() ? 1 : kGarbageUnitsMin) * unit_);
  disk_.limit_may_rise =
      due && needs.hidden_garbage >= kGarbageUnitsMin * unit_ && !disk_.collection_failed.load();
  if (due && !disk_.collecting.exchange(true)) {
    requested_collection_ = true;
    residue_compactions_ = c_.shared.compactions.load();
  }
}

Status DiskMonitor::RefillBallast(const Reading& reading) {
  const auto refill = [&](const std::string& dir, int64_t size, int64_t available) {
    const int64_t missing = kBallastUnits * unit_ - size;
    return missing > 0 && available > missing + kWorkingUnits * unit_
               ? FillBallast(c_.files, c_.options, dir)
               : Status();
  };
  const int64_t free =
      disk_.collecting.load() ? reading.BesideCopy() : reading.free - reading.unflushed;
  MS_RETURN_IF_ERROR(refill(c_.member_dir, reading.files.ballast, free - reading.apply_wanted));
  return one_disk_ ? Status() : refill(wal_dir_, reading.files.wal_ballast, reading.wal_free);
}

void DiskMonitor::LimitWal(const Reading& reading, int64_t spare) {
  // Btrfs subvolumes and ZFS datasets look like separate disks with equal free space. The WAL then
  // lowers the disk limit, so it must go before any history does.
  if (!one_disk_ && std::abs(reading.free - reading.wal_free) < kWalUnitsMin * unit_ &&
      Fill{space_.fill().bytes, c_.shared.disk_limit_bytes.load()}.almost_full()) {
    spare = std::min(spare, kShortageBeginUnits / 2 * unit_);
  }
  disk_.has_old_wal = reading.files.wal_segments > 1;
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

}  // namespace mainstay::member
