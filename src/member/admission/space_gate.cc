#include "member/admission/space_gate.h"

#include <algorithm>

#include "base/common/log.h"
#include "member/admission/key_levels.h"
#include "member/space/prefix_usage.h"

namespace mainstay::member {
namespace {

using Action = SpaceGate::Verdict::Action;

// A level adds a tenth of its history to the margin, and at most 1/64 of the limit.
constexpr int64_t kHistoryToMarginRatio = 10;
constexpr int64_t kLimitToMarginRatio = 64;
// The other members may have writes in flight too. So each member's writes in flight may take only
// this fraction of the free space.
constexpr int64_t kFreeToInFlightRatio = 5;
constexpr int64_t kWaitQueues = 256;
// The size of each part of the reserve in sixteenths, by VitalKind.
constexpr std::array<int64_t, kVitalKinds> kReserveSixteenths = {7, 1, 2, 3, 3};
// The queue of the puts with ignore_value.
constexpr int kUncertainQueue = -1;
// The queues of the writes that wait for disk space.
constexpr int kSmallWriteQueue = 256, kLargeWriteQueue = 257, kPutQueue = 258;

// Returns true if even a put to a quiet directory may have to wait for its margin.
bool IsAtTheBrim(const Fill& fill) {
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
  const int64_t cost =
      DiskCostOf(std::max(entry_bytes, static_cast<size_t>(claim.bytes))) + claim.tombstone_bytes;
  // Large requests that store nothing must leave the last space to the small ones.
  const bool small = cost <= unit / 16;
  if ((claim.bytes == 0 || claim.vital) &&
      !FitsDisk(cost, disk_.plan.Get().budget - (small ? unit + unit / 4 : 2 * unit))) {
    disk_.needs_ballast.store(true);
    return {.action = Action::kWait, .queue = small ? kSmallWriteQueue : kLargeWriteQueue};
  }
  if (claim.bytes > 0) {
    // A write counts with its share of the memory if that exceeds its share of the limit.
    const Fill fill = space_.fill();
    claim.bytes = std::max(claim.bytes, fill.SizeOfMemory(claim.memory));
    claim.growth = std::max(claim.growth, fill.SizeOfMemory(claim.memory_growth));
    if (Verdict verdict = DecidePut(claim, fill, cost, now); verdict.action != Action::kPass) {
      return verdict;
    }
  }
  in_flight_.push_back({sequence, claim.bytes, claim.uncertain_bytes, cost});
  uncertain_in_flight_ += claim.uncertain_bytes;
  bytes_in_flight_ += in_flight_.back().bytes;
  disk_cost_in_flight_ += cost;
  return {};
}

bool SpaceGate::FitsDisk(int64_t cost, int64_t budget) {
  // The writes in flight may or may not be in the log yet, and other members have some too.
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
  // A stall can mean that the others have no space. Deletes would queue behind any further puts.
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
  if (verdict.action == Action::kPass && !renews) {
    verdict = DecideByDisks(disk_cost);
  }
  // Other vital writes obey their margins at first. A flood of them would use up those of others.
  const bool may_use_reserve =
      claim.vital && (IsAtTheBrim(fill) || claim.vital == VitalKind::kCriticalRenewal);
  if (verdict.action != Action::kPass && !(may_use_reserve && TakeReserve(claim))) {
    return verdict;
  }
  return {};
}

SpaceGate::Verdict SpaceGate::DecideOrdinary(const SpaceClaim& claim,
                                             const Fill& fill,
                                             MonoTime now) {
  const int64_t bytes =
      claim.bytes + std::clamp<int64_t>(fill.bytes - claim.store_bytes, 0, claim.uncertain_bytes);
  if (std::cmp_greater(bytes - std::max<int64_t>(fill.free(), 0) / kFreeToInFlightRatio,
                       options_.max_request_bytes)) {
    // Such a transaction would jump over the margins. It must not cause a compaction either, because
    // ordinary writes may still fit.
    return {.action = Action::kRefuse,
            .error = Error::kNoSpace,
            .detail =
                "the request would write too much for the space that is left; split it, or free "
                "some space"};
  }
  const int64_t margin = fill.almost_full() ? MarginOf(claim, fill, now) : 0;
  if (fill.free() - margin > kFreeToInFlightRatio * bytes_in_flight_) {
    // The worst case is usually far too large, so it delays only other writes of an uncertain size.
    return claim.uncertain_bytes == 0 ||
                   fill.free() - margin > kFreeToInFlightRatio * uncertain_in_flight_
               ? Verdict()
               : Verdict{.action = Action::kWait, .queue = kUncertainQueue};
  }
  // A member that is behind the others with a compaction only seems to be full.
  if (fill.full() && !(store_.published_compacting() &&
                       fill.HistoryMatters(store_.View().UsageOfPrefix("").history_bytes))) {
    return {.action = Action::kRefuse,
            .error = Error::kNoSpace,
            .detail = fill.limiter == Limiter::kMemory
                          ? "the key index has used up its share of the memory; delete keys and "
                            "compact, or give the members more memory"
                          : ""};
  }
  const int64_t queue = std::min(margin / (fill.limit / (4 * kWaitQueues) + 1), kWaitQueues - 1);
  return {.action = Action::kWait, .queue = static_cast<int>(queue)};
}

int64_t SpaceGate::MarginOf(const SpaceClaim& claim, const Fill& fill, MonoTime now) {
  const mvcc::ReadView view = store_.View();
  const mvcc::Usage total = view.UsageOfPrefix("");
  if (!fill.HistoryMatters(total.history_bytes) || !space_.MayCompactAt(view.revision())) {
    return 0;
  }
  const auto share = [&fill](const mvcc::Usage& usage) {
    return std::min(usage.history_bytes / kHistoryToMarginRatio, fill.limit / kLimitToMarginRatio);
  };
  int64_t margin = share(total) + static_cast<int64_t>(std::min(static_cast<uint64_t>(claim.bytes),
                                                                options_.max_request_bytes));
  for (const std::string_view level : LevelsOf(claim.key)) {
    margin += share(level == claim.key ? view.UsageOf({level, {}}) : view.UsageOfPrefix(level));
  }
  // Ask a little early, so that a steady writer does not have to wait for the compaction.
  if (const int64_t wanted = margin + share(total); fill.free() <= wanted) {
    space_.AddDemand({.free_bytes = wanted + share(total)});
  }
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
  const int64_t room = part.RoomFor(claim.key, size);
  // An object that is larger than the part must be deletable too.
  const bool fits = room >= (claim.vital == VitalKind::kDeletion ? 1 : claim.bytes);
  const mvcc::ReadView view = store_.View();
  const int64_t grown = LiveGrowth(view);
  if (room < size / 4 && part.ReleasableBytes(grown) > size / 16 && IsAtTheBrim(space_.fill())) {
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
  live_bytes_min_ = std::min(live_bytes_min_.value_or(live), live);
  // Memory counts as growth as far as the live keys exceed the index budget.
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
    reserve_ = {};
    live_bytes_min_.reset();
    return;
  }
  const mvcc::ReadView view = store_.View();
  if (!fill.full()) {
    live_bytes_min_.reset();  // All growth so far is within the limit.
  }
  const int64_t grown = LiveGrowth(view);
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
}

}  // namespace mainstay::member
