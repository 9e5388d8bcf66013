// space_gate.h explains the margins and the writes in flight, and states the invariants. A write's
// "cost" is the most disk space that it needs (member/control/disk_plan.h).
//
// A Fill compares the store's size with its "limit", which the quota, the disk or the index budget
// sets, whichever would run out first. The store is "almost full" from 80% of the limit, and "full"
// from 100%. Fill::HistoryMatters() is true if compacting all history would free at least 1% of the
// limit and leave the store below it.
#include "member/admission/space_gate.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/log.h"
#include "member/admission/key_levels.h"
#include "member/space/prefix_usage.h"

namespace mainstay::member {
namespace {

using Action = SpaceGate::Verdict::Action;

// The whole store and each level of a key add a tenth of their history to the margin, but at most
// 1/64 of the limit each. A flood of ConfigMaps in one namespace reaches that cap four times: for
// the store, "/registry/", the resource and the namespace. It stops at about 94% of the limit. A
// pod shares only the first two, and can be written up to 97%. Larger margins would separate the
// two better, but would cause emergency compactions in an emptier store.
constexpr int64_t kHistoryToMarginRatio = 10;
constexpr int64_t kLimitToMarginRatio = 64;
// A member does not know the other members' writes in flight. If each member filled the free space,
// they would together exceed the limit. With a fifth each, even five members stay within it.
constexpr int64_t kFreeToInFlightRatio = 5;
// The size of each part of the reserve in sixteenths, by VitalKind: critical renewals, new critical
// keys, other renewals, other puts to protected keys, and deletion steps. The sum is fixed, so a
// larger part for one kind would make another run out earlier. The largest part is for the renewals
// of critical keys, which never pause and without which the control plane fails.
constexpr std::array<int64_t, kVitalKinds> kReserveSixteenths = {7, 1, 2, 3, 3};

// Only the first write of each queue is tried again. Writes that wait for different things need
// different queues, or a flood at the front would block a write that already fits.
//
// The queues 0 to 255 are for puts that wait for their margin, in steps of 1/1024 of the limit.
// Finer steps would block fewer writes, but each retry visits every queue that is in use.
constexpr int64_t kWaitQueues = 256;
// The queue of the puts with ignore_value.
constexpr int kUncertainQueue = -1;
// The queues of the writes that wait for disk space, one for each threshold.
constexpr int kSmallWriteQueue = 256, kLargeWriteQueue = 257, kPutQueue = 258;

// Returns true if even a put to a directory without history may have to wait. Its margin can reach
// the cap twice, for the whole store and for a common root such as "/registry/".
bool IsNearLimit(const Fill& fill) {
  return fill.free() <= 2 * (fill.limit / kLimitToMarginRatio);
}

}  // namespace

SpaceGate::SpaceGate(const Options& options,
                     MetricRegistry& metrics,
                     SpaceState& space,
                     const mvcc::Store& store,
                     DiskState& disk)
    : options_(options),
      space_(space),
      store_(store),
      disk_(disk),
      reserve_writes_(
          metrics.AddCounter("mainstay_reserve_writes_total",
                             "Vital writes that this member accepted while the store was full.")) {}

SpaceGate::Verdict SpaceGate::Decide(SpaceClaim claim,
                                     size_t entry_bytes,
                                     uint64_t sequence,
                                     MonoTime now) {
  const int64_t unit = options_.disk_unit();
  // A put with ignore_value stores more than its entry holds, so the larger size counts.
  const int64_t cost =
      DiskCostOf(std::max(entry_bytes, static_cast<size_t>(claim.bytes))) + claim.tombstone_bytes;
  // As the disk fills, writes stop in the reverse order of their use for emptying it. Ordinary puts
  // stop at least four units before the end (DiskPlan::put_budget, in DecideByDisks()). Vital puts
  // and writes without a put go on. The large ones among them stop at two units, so that a few
  // large requests cannot take the space of many deletes, compactions and renewals. A small write
  // costs at most a sixteenth of a unit, so that many of them fit after that.
  //
  // The small ones stop a quarter of a unit before DiskGuard stops all small entries. That quarter
  // stays for the entries that do not pass this gate, such as lease expiries and the deletes of
  // other members.
  const bool small = cost <= unit / 16;
  const bool may_use_last_space = claim.bytes == 0 || claim.vital;
  const int64_t kept_free = small ? unit + unit / 4 : 2 * unit;
  if (may_use_last_space && !FitsDisk(cost, disk_.plan.Get().budget - kept_free)) {
    // The ballast is held back for these writes, and not for ordinary puts. A flood of those would
    // use it up, and leave nothing for the deletes.
    disk_.needs_ballast.store(true);
    return {.action = Action::kWait, .queue = small ? kSmallWriteQueue : kLargeWriteQueue};
  }
  if (claim.bytes > 0) {
    // A write counts with its share of the index budget if that exceeds its share of the limit.
    // Tiny keys could otherwise exhaust the memory while they hardly add to the store's size.
    const Fill fill = space_.fill();
    claim.bytes = std::max(claim.bytes, fill.SizeOfMemory(claim.memory));
    claim.growth = std::max(claim.growth, fill.SizeOfMemory(claim.memory_growth));
    if (Verdict verdict = DecidePut(claim, fill, cost, now); verdict.action != Action::kPass) {
      return verdict;
    }
  }
  MS_CHECK(in_flight_.empty() || in_flight_.back().sequence < sequence);  // I3
  in_flight_.push_back({sequence, claim.bytes, claim.uncertain_bytes, cost});
  uncertain_in_flight_ += claim.uncertain_bytes;
  bytes_in_flight_ += in_flight_.back().bytes;
  disk_cost_in_flight_ += cost;
  return {};
}

bool SpaceGate::FitsDisk(int64_t cost, int64_t budget) {
  // `logged` covers the entries of all members, but not the writes in flight that have yet to reach
  // the log. The second estimate covers those, and assumes that the other members have as many in
  // flight. The two overlap, so the larger one counts. `expanded` is what applied entries have
  // written beyond their cost, such as the tombstones of a range delete.
  const int64_t charged =
      std::max(disk_.logged.load(), disk_.applied.load() + 2 * disk_cost_in_flight_);
  if (charged + disk_.expanded.load() + cost <= budget) {
    return true;
  }
  disk_.Want(cost);
  return false;
}

SpaceGate::Verdict SpaceGate::DecideByDisks(int64_t cost) {
  const DiskPlan plan = disk_.plan.Get();
  const DiskVerdict disks = disk_.verdict.Get();
  const bool fits = FitsDisk(cost, plan.put_budget);
  // Waiting helps only if the put fits once old WAL entries and garbage are freed.
  if (!fits && cost > plan.put_cost_max) {
    return {.action = Action::kRefuse,
            .error = Error::kNoSpace,
            .detail = "the disk is full; free some space or enlarge the disk"};
  }
  if (cost > disks.quorum_put_cost_max) {
    return {.action = Action::kRefuse,
            .error = Error::kNoSpace,
            .detail = "the disks of other members are full; free some space or enlarge them"};
  }
  // A commit index that stands still can mean that the other members have no space, before their
  // reports say so. Further puts would lengthen the log, and the deletes that make space would be
  // stuck behind them.
  return fits && !disks.commit_stalled ? Verdict()
                                       : Verdict{.action = Action::kWait, .queue = kPutQueue};
}

SpaceGate::Verdict SpaceGate::DecidePut(const SpaceClaim& claim,
                                        const Fill& fill,
                                        int64_t disk_cost,
                                        MonoTime now) {
  Verdict verdict = DecideOrdinary(claim, fill, now);
  const bool renews =
      claim.vital == VitalKind::kCriticalRenewal || claim.vital == VitalKind::kRenewal;
  // A renewal has passed the disk check in Decide(). It must not wait with the ordinary puts, or
  // its holder would lose a leader election while the disk still has space.
  if (verdict.action == Action::kPass && !renews) {
    verdict = DecideByDisks(disk_cost);
  }
  // A critical renewal uses the reserve whenever it would have to wait, because a wait could cost
  // the control plane its leader election. Other vital writes obey their margins until the store is
  // near its limit. A flood of them would otherwise pass its own margin, and fill the space that
  // this margin keeps for other directories.
  const bool may_use_reserve =
      claim.vital && (IsNearLimit(fill) || claim.vital == VitalKind::kCriticalRenewal);
  if (verdict.action != Action::kPass && !(may_use_reserve && TakeReserve(claim))) {
    return verdict;
  }
  return {};
}

SpaceGate::Verdict SpaceGate::DecideOrdinary(const SpaceClaim& claim,
                                             const Fill& fill,
                                             MonoTime now) {
  // A put with ignore_value copies a value that may have grown since the write was examined. The
  // store's growth since then is the estimate for that.
  const int64_t bytes =
      claim.bytes + std::clamp<int64_t>(fill.bytes - claim.store_bytes, 0, claim.uncertain_bytes);
  if (std::cmp_greater(bytes - std::max<int64_t>(fill.free(), 0) / kFreeToInFlightRatio,
                       options_.max_request_bytes)) {
    // A transaction can take far more space than its own size, for example by copying values. The
    // rule below admits a write of any size while some space is free. So a write may exceed this
    // member's fifth of the free space only by one request. A larger one would jump over all
    // margins and far beyond the limit. It is refused before MarginOf() can ask for a compaction,
    // because ordinary writes may still fit without one.
    return {.action = Action::kRefuse,
            .error = Error::kNoSpace,
            .detail =
                "the request would write too much for the space that is left; split it, or free "
                "some space"};
  }
  // A margin costs several lookups, and cannot matter in a store with much free space.
  const int64_t margin = fill.almost_full() ? MarginOf(claim, fill, now) : 0;
  if (fill.free() - margin > kFreeToInFlightRatio * bytes_in_flight_) {
    // The worst case of a put with ignore_value is --max-request-bytes, which is usually far too
    // much. If it counted against all writes, a few such puts would delay every other client. So it
    // delays only other puts with ignore_value.
    return claim.uncertain_bytes == 0 ||
                   fill.free() - margin > kFreeToInFlightRatio * uncertain_in_flight_
               ? Verdict()
               : Verdict{.action = Action::kWait, .queue = kUncertainQueue};
  }
  // Members finish a compaction at different times. Let A finish first and admit writes into the
  // freed space. B applies those writes while it still compacts, so it seems to be full. Its
  // clients should wait for that moment, and not get kNoSpace. If the history is too small to make
  // room, they would wait in vain, and are refused.
  const auto compaction_makes_room = [&] {
    return store_.published_compacting() &&
           fill.HistoryMatters(store_.View().UsageOfPrefix("").history_bytes);
  };
  if (fill.full() && !compaction_makes_room()) {
    return {.action = Action::kRefuse,
            .error = Error::kNoSpace,
            .detail = fill.limiter == Limiter::kMemory
                          ? "the key index has used up its share of the memory; delete keys and "
                            "compact, or give the members more memory"
                          : ""};
  }
  // The write lacks only its margin, the space of the writes in flight (I2), or the end of that
  // compaction. The 1 avoids a division by zero with a tiny limit.
  const int64_t queue = std::min(margin / (fill.limit / (4 * kWaitQueues) + 1), kWaitQueues - 1);
  return {.action = Action::kWait, .queue = static_cast<int>(queue)};
}

int64_t SpaceGate::MarginOf(const SpaceClaim& claim, const Fill& fill, MonoTime now) {
  const mvcc::ReadView view = store_.View();
  const mvcc::Usage total = view.UsageOfPrefix("");
  // A margin makes writes wait for a compaction. If none would help, or none is allowed or can be
  // planned yet (MayCompactAt()), they would wait in vain, and the last percent of the store could
  // never be used.
  if (!fill.HistoryMatters(total.history_bytes) || !space_.MayCompactAt(view.revision())) {
    return 0;
  }
  const auto share = [&fill](const mvcc::Usage& usage) {
    return std::min(usage.history_bytes / kHistoryToMarginRatio, fill.limit / kLimitToMarginRatio);
  };
  // The write's own size is part of the margin, so that it does not end inside the margin. It
  // counts only up to one request, or a single large transaction could demand the compaction of
  // much more history.
  int64_t margin = share(total) + static_cast<int64_t>(std::min(static_cast<uint64_t>(claim.bytes),
                                                                options_.max_request_bytes));
  for (const std::string_view level : LevelsOf(claim.key)) {
    // The last level is the key itself. As a prefix, it would include the history of its neighbors.
    margin += share(level == claim.key ? view.UsageOf({level, {}}) : view.UsageOfPrefix(level));
  }
  // Ask for a compaction one share before the margin is reached, so that a steady writer does not
  // have to wait for it. Ask for another share beyond that, or the next write would ask again.
  if (const int64_t wanted = margin + share(total); fill.free() <= wanted) {
    space_.AddDemand({.free_bytes = wanted + share(total)});
  }
  // A full store stops all ordinary puts, so this prefix is not to blame then.
  if (!fill.full() && fill.free() <= margin && warnings_.Allow(now)) {
    MS_LOG(kWarn,
           "delaying writes to a prefix that creates history faster than it can be compacted")
        .Str("prefix", PrintablePrefix(claim.key.substr(0, claim.key.rfind('/') + 1)))
        .Num("history-bytes", total.history_bytes)
        .Num("limit-bytes", fill.limit);
  }
  return margin;
}

bool SpaceGate::TakeReserve(const SpaceClaim& claim) {
  const auto kind = static_cast<size_t>(*claim.vital);
  ReservePart& part = reserve_[kind];
  const int64_t size = space_.reserve_bytes() / 16 * kReserveSixteenths[kind];
  // The room is smaller for a key whose levels have already taken much, so that a flood in one
  // directory cannot use up the part for all others (reserve.h).
  const int64_t room = part.RoomFor(claim.key, size);
  // A deletion step rewrites the whole object. It needs only one free byte, because an object that
  // is larger than the part could otherwise never be deleted.
  const bool fits = room >= (claim.vital == VitalKind::kDeletion ? 1 : claim.bytes);
  const mvcc::ReadView view = store_.View();
  const int64_t grown = LiveGrowth(view);
  // Ask for a compaction when a quarter of the part is left, which the renewals use until the
  // compaction ends. It deletes history, so it must give back a useful amount, here a sixteenth of
  // the part. It aims at the older half of the writes, so that watchers keep the newest history. A
  // compaction below the oldest write (`revision_min`) would give back nothing. The store must also
  // be near its limit. Otherwise renewals in a branch that never runs could cause a compaction in a
  // store at 80%.
  const bool running_low = room < size / 4;
  if (running_low && part.ReleasableBytes(grown) > size / 16 && IsNearLimit(space_.fill())) {
    space_.AddDemand({.revision = part.median_revision(), .revision_min = part.oldest_revision()});
  }
  if (fits) {
    part.Take(claim, view.revision());
    reserve_writes_.Add();
  }
  return fits;
}

int64_t SpaceGate::LiveGrowth(const mvcc::ReadView& view) {
  const int64_t live = view.UsageOfPrefix("").live_bytes;
  // Growth counts from the lowest size. If it counted from the size at which the reserve came into
  // use, a delete would hide what vital writes add afterward.
  live_bytes_min_ = std::min(live_bytes_min_.value_or(live), live);
  // If memory limits the store, new keys can exceed the index budget with hardly any live bytes.
  // That excess counts as growth too. Otherwise each compaction would refill the reserve for more
  // keys.
  const Fill fill = space_.fill();
  const StoreSizes sizes = space_.sizes();
  return std::max(live - *live_bytes_min_,
                  fill.SizeOfMemory(sizes.memory - sizes.history_memory - fill.index_budget));
}

void SpaceGate::ReleaseReserve() {
  if (!live_bytes_min_) {
    return;
  }
  const Fill fill = space_.fill();
  if (!fill.almost_full()) {
    // What the vital writes took now fits well within the limit, so the whole reserve is free.
    reserve_ = {};
    live_bytes_min_.reset();
    return;
  }
  const mvcc::ReadView view = store_.View();
  if (!fill.full()) {
    live_bytes_min_.reset();  // All growth so far is within the limit.
  }
  const int64_t grown = LiveGrowth(view);
  // The compact revision advances when a compaction begins, but the space is free only at its end.
  // Release() gives back what the compacted writes took, except as much as the live data has grown,
  // which still takes space. The writes in flight count as growth, because the view does not show
  // them yet.
  if (!store_.published_compacting()) {
    for (ReservePart& part : reserve_) {
      part.Release(view.compact_revision(), grown + bytes_in_flight_);
    }
  }
}

void SpaceGate::OnFinished(uint64_t sequence) {
  for (; !in_flight_.empty() && in_flight_.front().sequence <= sequence; in_flight_.pop_front()) {
    bytes_in_flight_ -= in_flight_.front().bytes;
    uncertain_in_flight_ -= in_flight_.front().uncertain_bytes;
    disk_cost_in_flight_ -= in_flight_.front().disk_cost;
  }
  if (in_flight_.empty()) {
    MS_CHECK(bytes_in_flight_ == 0 && uncertain_in_flight_ == 0 &&
             disk_cost_in_flight_ == 0);  // I3
  }
}

}  // namespace mainstay::member
