// disk_plan.h explains the idea, the terms and the invariants.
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

// These sizes are in units. Larger ones would leave more slack on a full disk, but would take more
// from the disk limit of a small volume.
//
// What ordinary puts must leave for deletes, compactions and the renewals of protected keys (I1).
constexpr int64_t kKeptFromPutsUnits = 4;
// The WAL needs at least two short segments, because it can delete only one that it has left.
constexpr int64_t kWalUnitsMin = 8;
// What a store at its limit leaves for the WAL, for garbage and for unflushed data.
constexpr int64_t kWorkingUnits = 16;

// A version's logical size exceeds its size in the value log by at least this much.
constexpr int64_t kLogicalOverheadBytes = 25;
// Garbage collection copies one segment of the value log at a time. A segment is about a sixteenth
// of the log, and at most 1 GiB. These numbers mirror store/backend/value_log.h.
constexpr int64_t kValueLogSegments = 16, kValueLogSegmentBytesMax = 1 << 30;
// The reserve for vital writes comes on top of the store's limit. Up to this part of the space for
// values is set aside for it.
constexpr int64_t kValuesToReserveRatio = 8;
// The disks are measured again when this part of the spare space is used up. Costs are worst cases,
// so a flood would otherwise exhaust its budget and wait although there is space.
constexpr int64_t kSpareToMeasurementRatio = 4;
// A leader keeps the WAL for a follower that has been away for this long, which covers a host's
// reboot.
constexpr std::chrono::minutes kAbsenceMax{10};
// A snapshot is cheaper than a WAL of this many times the store's size. Kubernetes keeps at least
// five minutes of history in the store, so ten minutes of its writes fit.
constexpr int64_t kAwaitedWalToStoreRatio = 2;

// What the store needs on the disk, in bytes.
struct Needs {
  int64_t values = 0;      // The value log without its garbage, before compression.
  int64_t metadata = 0;    // RocksDB and the index checkpoint, without their garbage.
  int64_t tombstones = 0;  // The space to delete and compact all keys.
  int64_t copy = 0;        // The space for the copy that a garbage collection writes.
  int64_t garbage = 0;     // An estimate of what a collection would free. It is not a need.
};

// Returns the space that garbage collection needs for a value log of `bytes`. That is one segment,
// but no less than the garbage that may pile up before a collection begins.
int64_t CopyBytes(const DiskReadings& r, int64_t bytes) {
  return std::max({r.garbage_bytes_min, kGarbageUnitsMin * r.unit,
                   std::min(bytes / kValueLogSegments, kValueLogSegmentBytesMax)});
}

// Divides the store's files into what it needs and what is garbage (I2).
Needs NeedsOf(DiskHistory& history, const DiskReadings& r) {
  Needs needs;
  // Compression gives no credit. A snapshot, a restore and a garbage collection compress the values
  // anew and in other blocks, and a client can choose values that then do not compress at all.
  needs.values = r.version_bytes;
  // Deleting all keys writes their tombstones. The compaction that frees them then lists each key
  // once more, in the backend's removal entries.
  needs.tombstones =
      TombstoneBytes(r.keys, r.key_bytes) + KeyCopyBytes(r.index_keys, r.index_key_bytes);
  // RocksDB and the index checkpoint hold each key once, so each needs at most the logical size.
  // Any excess is presumably garbage.
  needs.metadata =
      std::min(r.live_table_bytes, r.store_bytes) + std::min(r.files.other, r.store_bytes);
  const int64_t excess = r.live_table_bytes + r.files.other - needs.metadata;
  // Excess that survives a collection was no garbage after all, and counts as needed. Otherwise it
  // would start one useless collection after another. A compaction creates new garbage, so the
  // next collection gets another try.
  if (!r.collecting && std::exchange(history.awaits_collection, false)) {
    history.uncollectable = excess;
  }
  const bool has_compacted = r.compactions != history.uncollectable_compactions;
  history.uncollectable = has_compacted ? 0 : std::min(history.uncollectable, excess);
  needs.metadata += history.uncollectable;
  needs.copy = std::min(needs.values, CopyBytes(r, needs.values));
  // The garbage in the value log may not be compressed at all. Only a collection can tell, so it
  // counts in full, up to the size of the files.
  // The overhead is subtracted because the logical size overstates the live values, which would
  // hide garbage.
  const int64_t live_values =
      std::min(r.record_bytes, r.version_bytes - kLogicalOverheadBytes * r.keys);
  const int64_t dead_values = std::min(r.files.values, r.record_bytes - live_values);
  needs.garbage = dead_values + excess - history.uncollectable;
  return needs;
}

// Returns the free space of the store's disk after a flush and beside a garbage collection. The
// part of the copy that is already written is no longer free, and must not be subtracted twice.
int64_t FreeBesideCopy(const DiskReadings& r, const Needs& needs) {
  return r.free - r.unflushed - std::max<int64_t>(needs.copy - r.files.temporary, 0);
}

// Returns how much the store can grow on a disk with `capacity`. The result may be negative. It
// sets aside all that a full store needs in order to keep running and to be emptied.
int64_t GrowthMax(const DiskReadings& r, const Needs& needs, int64_t capacity) {
  // The last put may exceed the limit by one request. That allowance is capped, because a huge
  // --max-request-bytes must not use up a small disk.
  const int64_t request =
      DiskCostOf(static_cast<uint64_t>(std::min(r.max_request_bytes, r.wal_segment_bytes / 4)));
  int64_t values = capacity - (kBallastUnits + kKeptFromPutsUnits + kWorkingUnits) * r.unit -
                   request - needs.metadata - needs.tombstones;
  // The cap keeps a large disk from losing an eighth of its limit. If the reserve takes more, the
  // budgets still protect the disk.
  values -= std::min(values / kValuesToReserveRatio, r.wal_segment_bytes);
  values -= std::min(values / 2, CopyBytes(r, values));  // A copy is no larger than its original.
  return values - needs.values;
}

// Sets the budgets, and returns the "spare" space, which is what ordinary puts may use.
int64_t SetBudgets(DiskPlan& plan, const DiskReadings& r, const Needs& needs) {
  // Every entry goes to both disks, so the fuller one counts.
  const int64_t free = std::min(r.free - r.unflushed, r.wal_free);
  const int64_t beside_copy = FreeBesideCopy(r, needs);
  // Puts leave the space to delete all keys, to collect their garbage, and to apply the entry for
  // which the applier waits.
  const int64_t spare = std::min(beside_copy - needs.tombstones - r.apply_wanted, r.wal_free) -
                        kKeptFromPutsUnits * r.unit;
  // Entries must not take the space of a running collection, or it would fail and free nothing. If
  // it has already lost that space, holding entries back no longer helps it.
  const bool protects_copy = r.collecting && beside_copy + r.unflushed > 0;
  // The measurement includes what has been applied. Entries that are only in the log have yet to
  // reach the store, so they stay charged against the new budgets.
  const int64_t written = r.applied + r.expanded;
  plan.budget = written + free;
  // Large entries leave the applier its space, or it could never continue. They also leave a last
  // unit, because a disk without a free byte would fail the writes that no budget covers, such as
  // that of a Raft vote.
  plan.entry_budget =
      written + (protects_copy ? std::min(free, beside_copy) : free) - r.apply_wanted - r.unit;
  plan.put_budget = written + spare;
  // I1. The comparison leaves out `apply_wanted`, which does not lower the put budget if a separate
  // WAL disk is the fuller one.
  MS_CHECK(plan.put_budget < plan.entry_budget + r.apply_wanted && plan.entry_budget < plan.budget);
  // The minimum keeps a full disk from being measured after every entry.
  plan.measure_at = r.applied + std::max(kWalUnitsMin * r.unit, spare / kSpareToMeasurementRatio);
  // Deletes are now using their last space, so the member's own survival comes first.
  plan.critical = free < kKeptFromPutsUnits * r.unit;
  return spare;
}

// Decides how much WAL to keep for slow followers. That WAL is only a convenience, so about half of
// the spare space stays free for new entries.
void LimitWal(DiskPlan& plan, const DiskReadings& r, int64_t spare) {
  // Btrfs subvolumes and ZFS datasets look like separate disks with equal free space. The WAL is
  // then missing from the store's capacity, and lowers the disk limit. To keep I2, a store that is
  // almost full forces a shortage, so that the WAL goes before any history does.
  const bool may_share_space = !r.one_disk && std::abs(r.free - r.wal_free) < kWalUnitsMin * r.unit;
  if (may_share_space && Fill{r.store_bytes, plan.disk_limit}.almost_full()) {
    spare = std::min(spare, kShortageBeginUnits / 2 * r.unit);
  }
  const bool is_short =
      spare < (plan.short_of_space() ? kShortageEndUnits : kShortageBeginUnits) * r.unit;
  // The space for the shortest WAL comes first. Followers get half of the rest.
  plan.catch_up_bytes_max =
      is_short ? std::max<int64_t>(spare - kWalUnitsMin * r.unit, 0) / 2 : kUnlimitedDisk;
  // The spare space shrinks as the WAL grows, so this WAL stops at half of what was spare. A
  // shortage keeps none of it, because the absent follower can still get a snapshot.
  plan.awaited_bytes_max = is_short ? 0 : std::min(kAwaitedWalToStoreRatio * r.store_bytes, spare);
  // The current segment cannot be deleted, so only another one can free space.
  plan.has_old_wal = r.files.wal_segments > 1;
}

// Sets the limits, and returns how much the store can grow until it reaches the disk limit.
// DiskHistory explains why the limits follow a loss of capacity at different speeds.
int64_t SetLimits(DiskPlan& plan, DiskHistory& history, const DiskReadings& r, const Needs& needs) {
  // A put is of use only if the space for deletes and for the shortest WAL remains beside it.
  const int64_t kept = (kKeptFromPutsUnits + kWalUnitsMin) * r.unit;
  const int64_t capacity = history.capacity.Add(r.capacity, r.time);
  // A separate WAL disk does not limit the store's size, unless it is too small for any put.
  const int64_t wal_spare =
      r.one_disk ? kUnlimitedDisk : history.wal_capacity.Add(r.wal_capacity, r.time) - kept;
  if (r.receiving_store) {
    // The second store looks like a loss of capacity, but one of the two stores will go. The limit
    // therefore keeps its value for as long as the snapshot takes.
    history.lasting_capacity.period_end = r.time + history.lasting_capacity.period;
  }
  const int64_t growth = GrowthMax(r, needs, history.lasting_capacity.Add(capacity, r.time));
  plan.disk_limit = wal_spare < 0 ? 0 : std::max<int64_t>(r.store_bytes + growth, 0);
  // As above, a WAL disk that is too small for any put makes the limit 0.
  plan.current_disk_limit =
      !r.one_disk && r.wal_capacity <= kept ? 0 : r.store_bytes + GrowthMax(r, needs, r.capacity);
  // Here compression does count. This limit refuses only a put that really does not fit.
  const int64_t stored = std::min(needs.values, r.files.values);
  plan.put_cost_max =
      std::min(wal_spare, capacity - kBallastUnits * r.unit - stored - needs.metadata -
                              needs.tombstones - needs.copy - kept);
  // This uses the capacity of the last second or two, so that a full leader hands over soon. A
  // member whose applier waits for space could answer no write as the leader either.
  plan.exhausted = std::min(GrowthMax(r, needs, capacity), wal_spare) <= 0 || r.apply_wanted > 0;
  return growth;
}

// Collects garbage once that could double the space that is left. A large disk thus sees no extra
// copying, and collections become more frequent as a disk fills. When even deletes are about to
// stop (`critical`), one unit of garbage is worth it.
void PlanCollection(DiskPlan& plan, const DiskReadings& r, const Needs& needs, int64_t growth) {
  // What is left is the lesser of the growth up to the disk limit and the space that is free now. A
  // waiting write counts as written, or it could wait for a collection that never becomes due.
  const int64_t left =
      std::min(growth, FreeBesideCopy(r, needs) - needs.tombstones - kWorkingUnits * r.unit -
                           std::max(r.wanted, r.apply_wanted));
  const bool due = needs.garbage >= std::max(left, (plan.critical ? 1 : kGarbageUnitsMin) * r.unit);
  plan.starts_collection = due && !r.collecting;
}

// Refills the ballast only from space that nothing else needs. It would otherwise take back the
// space that it has just given to a delete, to a collection or to the applier. The working space
// must remain too, or the next writes would ask for the ballast again.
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
// kNoLimit if there are too few. Nothing commits then anyway, and kNoSpace would name the wrong
// cause.
int64_t QuorumAmount(const Readings& r, int64_t SpaceLimits::* amount, SilentVoter silent) {
  std::vector<int64_t> amounts{kNoLimit};  // This member's own amount is checked separately.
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
  // A write that waits counts as written. One that is larger than the spare space would otherwise
  // wait forever, while old WAL segments take the space that it needs.
  LimitWal(plan, r, SetBudgets(plan, r, needs) - r.wanted);
  if (!r.listed) {
    // The limits need the sizes of the files, so they stay as they are. The budgets are renewed,
    // because all writes would otherwise stop when the old ones run out.
    return plan;
  }
  PlanCollection(plan, r, needs, SetLimits(plan, history, r, needs));
  if (plan.starts_collection) {
    MS_CHECK(!r.collecting);  // I3
    history.awaits_collection = true;
    history.uncollectable_compactions = r.compactions;
  }
  PlanBallast(plan, r, needs);
  return plan;
}

DiskVerdict JudgeDisks(const Readings& r) {
  const Span wait_max = kDiskWaitMax * r.election_timeout;
  // The commit index has stood still for `commit_still` although entries wait. Half an election
  // timeout is unusual for that. Less than a unit of entries does not matter, because a delete can
  // still follow them.
  const bool commit_stalled =
      r.commit_still >= r.election_timeout / 2 && r.unapplied_cost > r.disk_unit;
  // A write commits only if a quorum has space for it. Let A and B be large, and let the store have
  // outgrown the limits of the small C, which still takes entries. While B restarts, the limits of
  // C must not stop the writes through A, so the silent B counts as unlimited. Only a put that
  // really does not fit the disk of C is refused then, because it could not commit.
  DiskVerdict verdict{
      .full = r.rejecting_for >= wait_max || r.apply_waits_for_space,
      .commit_stalled = commit_stalled,
      .quorum_put_cost_max = QuorumAmount(r, &SpaceLimits::put_cost_max, SilentVoter::kAbsent),
      .quorum_disk_limit = QuorumAmount(r, &SpaceLimits::disk_limit, SilentVoter::kUnlimited),
      .quorum_index_budget = QuorumAmount(r, &SpaceLimits::index_budget, SilentVoter::kUnlimited)};
  for (const PeerReading& peer : r.peers) {
    // A follower that is stuck must not make the leader's disk fill up too. Without a shortage, the
    // WAL is not deleted early, so the followers need no such protection.
    // `match_still` is for how long the follower has lacked entries and taken none.
    const bool makes_progress = peer.recently_active && peer.match_still < wait_max;
    if (r.disk_short && makes_progress) {
      verdict.followers_index = std::min(verdict.followers_index, peer.match);
    }
    // The WAL is of no use to a follower that needs a snapshot anyway. Only a leader (`led_for` is
    // positive) knows the followers' positions and sends them entries.
    const bool may_catch_up = !peer.needs_snapshot && peer.match_still < kAbsenceMax;
    if (r.led_for > Span(0) && may_catch_up) {
      verdict.awaited_index = std::min(verdict.awaited_index, peer.match);
    }
  }
  return verdict;
}

}  // namespace mainstay::member
