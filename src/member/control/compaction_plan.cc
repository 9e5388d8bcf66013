#include "member/control/compaction_plan.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/fault_injection.h"

namespace mainstay::member {
namespace {

// A compaction frees this share of the limit, or half of the space that live data leaves.
constexpr int64_t kFreedPercent = 15;
// A compaction for the reserve stops at this share of the limit.
constexpr int64_t kRefilledPercent = kAlmostFullPercent - 5;
// A limit with this share of another counts as equal.
constexpr int64_t kSimilarLimitPercent = 90;
// The same for the disks of two members. Equal disks have unequal limits, because each member
// collects its garbage and merges its tables at other times.
constexpr int64_t kSimilarDiskPercent = 75;

// Returns why this member must not compact, or an empty string if it may.
std::string ObjectionTo(const CompactionReadings& r) {
  int voters = 0;
  int as_small = 0;
  for (const auto& [name, voter, latest] : r.members) {
    if (latest.runs_etcd) {
      return "member " + name + " runs etcd";
    }
    if (!latest.report) {
      if (!r.explicitly_allowed) {
        return "member " + name + " has not reported its settings";
      }
    } else if (const SpaceLimits& its = latest.report->space; !its.objection.empty()) {
      return "member " + name + " " + its.objection;
    } else if (voter) {
      const int64_t limit =
          std::min(PercentOf(its.quota_bytes, kSimilarLimitPercent),
                   PercentOf(std::min(its.disk_limit, r.quorum_disk_limit), kSimilarDiskPercent));
      ++voters;
      const bool as_little_memory =
          r.fill.limiter == Limiter::kMemory &&
          PercentOf(its.index_budget, kSimilarLimitPercent) <= r.fill.index_budget;
      as_small += limit <= r.fill.limit || as_little_memory ? 1 : 0;
    }
  }
  if (voters == 0) {
    return "no voter has reported its settings";  // This member has only just joined.
  }
  return as_small > voters / 2
             ? ""
             : "member " + r.own_name + " has a smaller quota, disk or memory than the majority";
}

}  // namespace

CompactionPolicy DecideCompactionPolicy(std::deque<RevisionSample>& samples,
                                        const CompactionReadings& r) {
  MS_CHECK(samples.empty() || samples.back().time <= r.time);
  CompactionPolicy policy{.objection = ObjectionTo(r)};
  for (const CompactionReadings::Member& member : r.members) {
    if (member.latest.report) {
      policy.retention = std::max(policy.retention, member.latest.report->space.retention);
    }
  }
  const MonoTime retained_from = r.time - policy.retention;
  samples.push_back({r.time, r.revision, r.fill.almost_full()});
  while (samples.size() > 1 && samples[1].time <= retained_from) {
    samples.pop_front();
  }
  const bool old_enough = samples.front().time <= retained_from;
  policy.starting = !old_enough && samples.front().almost_full;
  policy.revision_max = old_enough ? samples.front().revision : 0;
  return policy;
}

StatusOr<CompactionPlan> PlanCompaction(const CompactionInput& input, FindCompaction find) {
  const Fill& fill = input.fill;
  const SpaceDemand& demand = input.demand;
  CompactionPlan plan;
  if (!fill.almost_full() || input.revision_max == 0) {
    return plan;
  }
  if (const int64_t refills =
          std::max(demand.revision_min, std::min(demand.revision, input.revision_max));
      refills > 0 && refills <= input.revision_max) {
    // The reserve's writes are recent, so compacting them takes almost all history. Less is enough
    // if the store is then no longer almost full, because that refills the reserve too.
    const int64_t needed = fill.bytes - PercentOf(fill.limit, kRefilledPercent);
    MS_ASSIGN_OR_RETURN(const Compaction found, find(needed, refills));
    plan.revision = found.bytes >= needed ? found.revision : refills;
  }
  if (demand.free_bytes > 0 && fill.free() < demand.free_bytes &&
      fill.HistoryMatters(input.history_bytes)) {
    const int64_t wanted =
        std::min(PercentOf(fill.limit, kFreedPercent), (fill.free() + input.history_bytes) / 2);
    int64_t needed = std::max(wanted, demand.free_bytes) - fill.free();
    MS_PLANT(kCompactTooMuch, needed *= 3);
    MS_ASSIGN_OR_RETURN(const Compaction found, find(needed, input.revision_max));
    plan.frees_too_little =
        found.bytes < std::min(needed, PercentOf(fill.limit, 1)) || fill.free() + found.bytes <= 0;
    plan.revision = std::max(plan.revision, plan.frees_too_little ? 0 : found.revision);
  }
  if (plan.revision <= input.compact_revision) {
    plan.revision = 0;
  }
  // Deleted history cannot be brought back, so check invariants I1 and I3 once more.
  MS_CHECK(plan.revision == 0 || demand != SpaceDemand());
  MS_CHECK_LE(plan.revision, input.revision_max);
  return plan;
}

}  // namespace mainstay::member
