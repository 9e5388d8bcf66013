#include "member/control/disk_plan.h"

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "member/control/fill.h"

namespace mainstay::member {
namespace {

// These sizes are in units.
constexpr int64_t kKeptFromPutsUnits = 4;  // For deletes, compactions and lease renewals.
constexpr int64_t kWalUnitsMin = 8;        // Two short segments.
// What a store at its limit leaves for the WAL, for garbage and for unflushed data.
constexpr int64_t kWorkingUnits = 16;

// A version's logical size exceeds its size in the value log by at least this much.
constexpr int64_t kLogicalOverheadBytes = 25;
// Garbage collection copies one segment at a time. See the limits in store/backend/value_log.h.
constexpr int64_t kValueLogSegments = 16, kValueLogSegmentBytesMax = 1 << 30;
// The reserve for vital writes needs at most this part of the space for values.
constexpr int64_t kValuesToReserveRatio = 8;
// The disks are measured again before this part of the spare space is used up.
constexpr int64_t kSpareToMeasurementRatio = 4;
// A leader keeps the WAL for a follower that has been away for this long, which covers a host's reboot.
constexpr std::chrono::minutes kAbsenceMax{10};
// A snapshot is cheaper than a WAL of this many times the store's size. Kubernetes keeps at least five
// minutes of history in the store, so ten minutes of its writes fit.
constexpr int64_t kAwaitedWalToStoreRatio = 2;

// What the store needs on the disk.
struct Needs {
  int64_t values = 0;      // The value log without its garbage, before compression.
  int64_t rest = 0;        // RocksDB and the index checkpoint, without their garbage.
  int64_t tombstones = 0;  // The space to delete and compact all keys.
  int64_t copy = 0;        // The space to collect garbage.
  int64_t garbage = 0;     // The most that a collection can free.
};

// Returns the space that garbage collection needs for a value log of `bytes`.
int64_t CopyBytes(const DiskReadings& r, int64_t bytes) {
  return std::max({r.garbage_bytes_min, kGarbageUnitsMin * r.unit,
                   std::min(bytes / kValueLogSegments, kValueLogSegmentBytesMax)});
}

Needs NeedsOf(DiskHistory& history, const DiskReadings& r) {
  const int64_t live = std::min(r.record_bytes, r.version_bytes - kLogicalOverheadBytes * r.keys);
  Needs needs;
  // Compression gives no credit. A snapshot, a restore and a garbage collection compress the values
  // anew and in other blocks, and a client can choose values that then do not compress at all.
  needs.values = r.version_bytes;
  // A compaction lists each key once more.
  needs.tombstones =
      TombstoneBytes(r.keys, r.key_bytes) + KeyCopyBytes(r.index_keys, r.index_key_bytes);
  // RocksDB and the index checkpoint hold each key once, so they need at most the logical size.
  const int64_t tables = std::min(r.live_table_bytes, r.store_bytes);
  needs.rest = tables + std::min(r.files.other, r.store_bytes);
  const int64_t excess = r.live_table_bytes + r.files.other - needs.rest;
  if (!r.collecting && std::exchange(history.awaits_collection, false)) {
    history.residue = excess;
  }
  history.residue =
      r.compactions == history.residue_compactions ? std::min(history.residue, excess) : 0;
  needs.rest += history.residue;
  needs.copy = std::min(needs.values, CopyBytes(r, needs.values));
  // The garbage may not be compressed at all. Only a collection can tell.
  const int64_t dead_values = std::min(r.files.values, r.record_bytes - live);
  needs.garbage = dead_values + excess - history.residue;
  return needs;
}

// Returns the free space of the store's disk after a flush and beside a garbage collection.
int64_t FreeBesideCopy(const DiskReadings& r, const Needs& needs) {
  return r.free - r.unflushed - std::max<int64_t>(needs.copy - r.files.temporary, 0);
}

// Returns how much the store can grow on a disk with `capacity`. The result may be negative.
int64_t GrowthMax(const DiskReadings& r, const Needs& needs, int64_t capacity) {
  // A huge --max-request-bytes must not use up a small disk.
  const int64_t request =
      DiskCostOf(static_cast<uint64_t>(std::min(r.max_request_bytes, r.wal_segment_bytes / 4)));
  int64_t values = capacity - (kBallastUnits + kKeptFromPutsUnits + kWorkingUnits) * r.unit -
                   request - needs.rest - needs.tombstones;
  values -= std::min(values / kValuesToReserveRatio, r.wal_segment_bytes);
  values -= std::min(values / 2, CopyBytes(r, values));  // A copy is no larger than its original.
  return values - needs.values;
}

// Returns the space that is spare for ordinary puts.
int64_t SetBudgets(DiskPlan& plan, const DiskReadings& r, const Needs& needs) {
  const int64_t room = std::min(r.free - r.unflushed, r.wal_free);
  const int64_t beside_copy = FreeBesideCopy(r, needs);
  const int64_t spare = std::min(beside_copy - needs.tombstones - r.apply_wanted, r.wal_free) -
                        kKeptFromPutsUnits * r.unit;
  // Entries must not take the space of a running collection, unless it has already lost that space.
  const bool protects_copy = r.collecting && beside_copy + r.unflushed > 0;
  const int64_t written = r.applied + r.expanded;
  plan.budget = written + room;
  plan.entry_budget =
      written + (protects_copy ? std::min(room, beside_copy) : room) - r.apply_wanted - r.unit;
  plan.put_budget = written + spare;
  // Puts must stop first, and small entries last, or a full store could not be emptied.
  MS_CHECK(plan.put_budget < plan.entry_budget + r.apply_wanted && plan.entry_budget < plan.budget);
  plan.measure_at = r.applied + std::max(kWalUnitsMin * r.unit, spare / kSpareToMeasurementRatio);
  plan.critical = room < kKeptFromPutsUnits * r.unit;
  return spare;
}

// Decides how much WAL to keep. Half of the spare space stays free for new entries.
void LimitWal(DiskPlan& plan, const DiskReadings& r, int64_t spare) {
  // Btrfs subvolumes and ZFS datasets look like separate disks with equal free space. The WAL then
  // lowers the disk limit, so it must go before any history does.
  if (!r.one_disk && std::abs(r.free - r.wal_free) < kWalUnitsMin * r.unit &&
      Fill{r.store_bytes, plan.disk_limit}.almost_full()) {
    spare = std::min(spare, kShortageBeginUnits / 2 * r.unit);
  }
  const bool is_short =
      spare < (plan.short_of_space() ? kShortageEndUnits : kShortageBeginUnits) * r.unit;
  plan.catch_up_bytes_max =
      is_short ? std::max<int64_t>(spare - kWalUnitsMin * r.unit, 0) / 2 : kUnlimitedDisk;
  plan.awaited_bytes_max = is_short ? 0 : std::min(kAwaitedWalToStoreRatio * r.store_bytes, spare);
  plan.has_old_wal = r.files.wal_segments > 1;
}

// Returns how much the store can grow until it reaches the disk limit.
int64_t SetLimits(DiskPlan& plan, DiskHistory& history, const DiskReadings& r, const Needs& needs) {
  const int64_t kept = (kKeptFromPutsUnits + kWalUnitsMin) * r.unit;
  const int64_t capacity = history.capacity.Add(r.capacity, r.time);
  const int64_t wal_spare =
      r.one_disk ? kUnlimitedDisk : history.wal_capacity.Add(r.wal_capacity, r.time) - kept;
  if (r.receiving_store) {
    // One of the two stores will go.
    history.lasting_capacity.period_end = r.time + history.lasting_capacity.period;
  }
  const int64_t growth = GrowthMax(r, needs, history.lasting_capacity.Add(capacity, r.time));
  plan.disk_limit = wal_spare < 0 ? 0 : std::max<int64_t>(r.store_bytes + growth, 0);
  plan.current_disk_limit =
      !r.one_disk && r.wal_capacity <= kept ? 0 : r.store_bytes + GrowthMax(r, needs, r.capacity);
  const int64_t stored = std::min(needs.values, r.files.values);
  plan.put_cost_max = std::min(wal_spare, capacity - kBallastUnits * r.unit - stored - needs.rest -
                                              needs.tombstones - needs.copy - kept);
  plan.exhausted = std::min(GrowthMax(r, needs, capacity), wal_spare) <= 0 || r.apply_wanted > 0;
  return growth;
}

// Collects garbage once that could double the space that is left.
void PlanCollection(DiskPlan& plan, const DiskReadings& r, const Needs& needs, int64_t growth) {
  const int64_t left =
      std::min(growth, FreeBesideCopy(r, needs) - needs.tombstones - kWorkingUnits * r.unit -
                           std::max(r.wanted, r.apply_wanted));
  const bool due = needs.garbage >= std::max(left, (plan.critical ? 1 : kGarbageUnitsMin) * r.unit);
  plan.starts_collection = due && !r.collecting;
}

void PlanBallast(DiskPlan& plan, const DiskReadings& r, const Needs& needs) {
  const auto may_refill = [&r](int64_t size, int64_t available) {
    const int64_t missing = kBallastUnits * r.unit - size;
    return missing > 0 && available > missing + kWorkingUnits * r.unit;
  };
  const int64_t free =
      r.collecting || plan.starts_collection ? FreeBesideCopy(r, needs) : r.free - r.unflushed;
  plan.refills_ballast = may_refill(r.files.ballast, free - r.apply_wanted);
  plan.refills_wal_ballast = !r.one_disk && may_refill(r.files.wal_ballast, r.wal_free);
}

// What a voter counts as if it has sent no recent report.
enum class SilentVoter : uint8_t { kAbsent, kUnlimited };

// Returns the highest `amount` that enough other voters have to form a quorum with this member, or
// kNoLimit if there are too few.
int64_t QuorumAmount(const Readings& r, int64_t SpaceLimits::* amount, SilentVoter silent) {
  std::vector<int64_t> amounts{kNoLimit};
  for (const PeerReading& peer : r.peers) {
    if (peer.voter && peer.latest.recent) {
      amounts.push_back(peer.latest.report->space.*amount);
    } else if (peer.voter && silent == SilentVoter::kUnlimited) {
      amounts.push_back(kNoLimit);
    }
  }
  std::ranges::sort(amounts, std::greater());
  return amounts.size() < r.quorum() ? kNoLimit : amounts[r.quorum() - 1];
}

}  // namespace

int64_t DiskHistory::RecentMax::Add(int64_t value, MonoTime now) {
  if (now >= period_end) {
    period_end = now + period;
    previous = std::exchange(current, 0);
  }
  current = std::max(current, value);
  return std::max(current, previous);
}

DiskPlan PlanDisk(DiskHistory& history, const DiskPlan& previous, const DiskReadings& r) {
  MS_CHECK(r.unit > 0 && r.wanted >= 0 && r.apply_wanted >= 0);
  DiskPlan plan = previous;
  plan.starts_collection = plan.refills_ballast = plan.refills_wal_ballast = false;
  const Needs needs = NeedsOf(history, r);
  LimitWal(plan, r, SetBudgets(plan, r, needs) - r.wanted);
  if (!r.listed) {
    return plan;  // The budgets are renewed, and the limits stay as they are.
  }
  PlanCollection(plan, r, needs, SetLimits(plan, history, r, needs));
  if (plan.starts_collection) {
    history.awaits_collection = true;
    history.residue_compactions = r.compactions;
  }
  PlanBallast(plan, r, needs);
  return plan;
}

DiskVerdict JudgeDisks(const Readings& r) {
  const Span wait_max = kDiskWaitMax * r.election_timeout;
  // Let A and B be large, and let the store have outgrown the limits of the small C, which still takes
  // entries. While B restarts, the limits of C must not stop the writes through A. Only a put that really
  // does not fit the disk of C is refused then, because it could not commit.
  DiskVerdict verdict{
      .full = r.rejecting_for >= wait_max || r.apply_waits_for_space,
      .commit_stalled = r.commit_still >= r.election_timeout / 2 && r.unapplied_cost > r.disk_unit,
      .quorum_put_cost_max = QuorumAmount(r, &SpaceLimits::put_cost_max, SilentVoter::kAbsent),
      .quorum_disk_limit = QuorumAmount(r, &SpaceLimits::disk_limit, SilentVoter::kUnlimited),
      .quorum_index_budget = QuorumAmount(r, &SpaceLimits::index_budget, SilentVoter::kUnlimited)};
  for (const PeerReading& peer : r.peers) {
    if (r.disk_short && peer.recently_active && peer.match_still < wait_max) {
      verdict.followers_index = std::min(verdict.followers_index, peer.match);
    }
    if (r.led_for > Span(0) && !peer.needs_snapshot && peer.match_still < kAbsenceMax) {
      verdict.awaited_index = std::min(verdict.awaited_index, peer.match);
    }
  }
  return verdict;
}

}  // namespace mainstay::member
