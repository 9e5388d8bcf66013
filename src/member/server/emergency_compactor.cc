#include "member/server/emergency_compactor.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "base/wire/parse.h"
#include "member/request/reply.h"
#include "member/space/prefix_usage.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "proto/mainstay/peer.pb.h"

namespace mainstay::member {
namespace {

constexpr std::chrono::seconds kSpacePollInterval{5};
constexpr std::chrono::seconds kSpacePollTimeout{1};
constexpr int64_t kRetentionMillisecondsMax = 3'600'000;
// A compaction frees this share of the limit, or half of the space that live data leaves.
constexpr int64_t kFreedPercent = 15;
// A compaction for the reserve stops at this share of the limit.
constexpr int64_t kRefilledPercent = kAlmostFullPercent - 5;
// A limit with this share of another counts as equal.
constexpr int64_t kSimilarLimitPercent = 90;
// The same for the disks of two members. Equal disks have unequal limits, because each member
// collects its garbage and merges its tables at other times.
constexpr int64_t kSimilarDiskPercent = 75;
// The pause after a search that found no useful compaction, as a multiple of its duration.
constexpr int kPlanRest = 4;
// A new leader must have this much disk space to spare, in multiples of Options::disk_unit().
constexpr int64_t kSuccessorUnitsMin = 16;

std::string_view ObjectionOf(const Options& options) {
  if (!options.emergency_compaction) {
    return "has --emergency-compaction=false";
  }
  if (options.quota_bytes() >= 0 && !options.manages_space()) {
    return "has a quota below 16 MiB";
  }
  const bool has_retention =
      options.auto_compaction_retention.count() > 0 || options.auto_compaction_revisions > 0;
  return has_retention && !options.emergency_compaction_explicit
             ? "has --auto-compaction-retention without --emergency-compaction=true"
             : "";
}

}  // namespace

std::string OwnSpaceReport(const Context& context) {
  const Options& options = context.options;
  SpaceReport report;
  report.set_quota_bytes(options.quota_bytes() < 0 ? kNoLimit : options.quota_bytes());
  report.set_disk_limit_bytes(context.shared.disk_limit_bytes.load());
  report.set_retention_ms(options.emergency_retention / std::chrono::milliseconds(1));
  report.set_objection(std::string(ObjectionOf(options)));
  const DiskState& disk = context.shared.disk;
  report.set_current_disk_limit_bytes(
      disk.full.load() || disk.apply_wanted.load() > 0 ? 0 : disk.current_limit.load());
  report.set_put_cost_max(disk.put_cost_max.load());
  return report.SerializeAsString();
}

EmergencyCompactor::EmergencyCompactor(const Context& context,
                                       SpaceState& space,
                                       const mvcc::Store& store,
                                       Consensus& consensus)
    : c_(context),
      space_(space),
      store_(store),
      consensus_(consensus),
      compactions_(c_.metrics.AddCounter(
          "mainstay_emergency_compactions_total",
          "Compactions that this member proposed because the store was almost full.")),
      retention_(c_.options.emergency_retention) {
  OnReports({});
}

void EmergencyCompactor::Tick(MonoTime now) {
  if (!c_.shared.repair.store_ok()) {
    samples_.clear();  // The revisions of a diverged store mean nothing to the other members.
    return;
  }
  samples_.push_back({now, c_.shared.revision.load(), space_.fill().almost_full()});
  while (samples_.size() > 1 && samples_[1].time <= now - retention_) {
    samples_.pop_front();
  }
  UpdatePolicy();
  if (round_.running()) {
    return;
  }
  const SpaceDemand demand = space_.TakeDemand();
  const auto unheard = [this](MemberId id) {
    return c_.peers.ActiveSince(id) != kNever && !(reports_.contains(id) && reports_[id].current);
  };
  if (c_.shared.disk.needs_reports.exchange(false) || demand != SpaceDemand() ||
      now >= next_poll_ || std::ranges::any_of(c_.Others(), unheard)) {
    next_poll_ = now + kSpacePollInterval;
    round_ = Run(demand, now);
  }
}

Round EmergencyCompactor::Run(SpaceDemand demand, MonoTime now) {
  std::vector<MemberId> connected = c_.Others();
  std::erase_if(connected, [this](MemberId id) { return c_.peers.ActiveSince(id) == kNever; });
  Pending polled = c_.Ask(connected, CallOf(transport::kSpaceRoute), kSpacePollTimeout);
  const MemberResponses responses = co_await polled;
  OnReports(responses);
  c_.shared.disk.reports_requested.store(now);
  if (c_.shared.disk.limit_may_rise.load() &&
      PercentOf(c_.shared.disk_limit_bytes.load(), kSimilarLimitPercent) <= space_.fill().limit) {
    demand.free_bytes = 0;  // Garbage goes before history.
  }
  if (demand == SpaceDemand() || !space_.compaction_policy().objection.empty() ||
      now < next_compaction_) {
    co_return;
  }
  Pending<Reply> barrier(c_.mailbox);
  consensus_.ReadBarrier(Responder::Calling(barrier.callback()));
  const Reply caught_up = co_await barrier;
  const MonoTime began = c_.clock.Now();
  if (caught_up.error != Error::kOk || samples_.empty() ||
      samples_.front().time > began - retention_) {
    co_return;
  }
  demand.revision =
      std::max(demand.revision_min, std::min(demand.revision, samples_.front().revision));
  const auto revision = std::make_shared<int64_t>(0);
  Pending planned = c_.RunOnPool([this, demand, revision, newest = samples_.front().revision] {
    const StatusOr<int64_t> plan = Plan(demand, newest);
    *revision = plan.value_or(0);
    return plan.status();
  });
  const Status status = co_await planned;
  if (!status.ok()) {
    MS_LOG(kWarn, "failed to plan an emergency compaction; trying again if the store stays full")
        .Error(Message(status));
  }
  if (*revision == 0) {
    next_compaction_ = c_.clock.Now() + kPlanRest * (c_.clock.Now() - began);
    co_return;
  }
  const Fill before = space_.fill();
  etcdserverpb::CompactionRequest request;
  request.set_revision(*revision);
  Pending<Reply> proposed(c_.mailbox);
  consensus_.ProposeOwn(RequestKind::kCompaction, wire::Serialize(request), Term(0),
                        Responder::Calling(proposed.callback()));
  const Reply reply = co_await proposed;
  ReportResult(reply.error, *revision, before);
}

void EmergencyCompactor::Record(MemberId member, std::string_view body) {
  if (SpaceReport report; wire::Parse(body, &report)) {
    const int64_t retention =
        std::clamp<int64_t>(report.retention_ms(), 0, kRetentionMillisecondsMax);
    reports_[member] = {report.quota_bytes(),
                        std::max<int64_t>(report.disk_limit_bytes(), 0),
                        std::chrono::milliseconds(retention),
                        report.objection(),
                        report.current_disk_limit_bytes(),
                        report.put_cost_max()};
  }
}

void EmergencyCompactor::OnReports(const MemberResponses& responses) {
  for (auto& [id, report] : reports_) {
    report.current = false;
  }
  for (const MemberResponse& response : responses) {
    if (response.support() == Support::kYes) {
      Record(response.member, response.body());
    } else if (response.support() == Support::kNo) {
      reports_[response.member] = {.objection = "runs etcd"};
    }
  }
  const std::shared_ptr<const membership::View> cluster = c_.cluster.view();
  std::erase_if(reports_, [&](const auto& entry) { return cluster->Find(entry.first) == nullptr; });
  Record(c_.self, OwnSpaceReport(c_));
  retention_ = {};
  for (const auto& [id, report] : reports_) {
    retention_ = std::max(retention_, report.retention);
  }
  // A write commits only if a quorum has the disk space for it. One small disk limits nobody else.
  DiskState& disk = c_.shared.disk;
  disk.quorum_put_cost_max = QuorumAmount(*cluster, &Report::put_cost_max);
  disk.successor = disk.exhausted.load() ? RoomiestVoter(*cluster).value() : 0;
  quorum_disk_limit_ = QuorumAmount(*cluster, &Report::disk_limit_bytes);
  space_.SetQuorumDiskLimit(quorum_disk_limit_);
  UpdatePolicy();
}

void EmergencyCompactor::UpdatePolicy() {
  Record(c_.self, OwnSpaceReport(c_));
  const bool starting = samples_.empty() || (samples_.front().almost_full &&
                                             samples_.front().time > c_.clock.Now() - retention_);
  space_.SetCompactionPolicy({retention_, Objection(*c_.cluster.view()), starting});
}

int64_t EmergencyCompactor::QuorumAmount(const membership::View& cluster,
                                         int64_t Report::* amount) const {
  std::vector<int64_t> amounts;
  for (const MemberId id : cluster.Voters()) {
    if (const auto found = reports_.find(id); found != reports_.end() && found->second.current) {
      amounts.push_back(id == c_.self ? kNoLimit : found->second.*amount);
    }
  }
  std::ranges::sort(amounts, std::greater());
  const auto quorum = static_cast<size_t>(membership::QuorumOf(std::ssize(cluster.Voters())));
  return amounts.size() < quorum ? kNoLimit : amounts[quorum - 1];
}

MemberId EmergencyCompactor::RoomiestVoter(const membership::View& cluster) const {
  MemberId best = raft::kNoMember;
  int64_t limit = space_.fill().bytes + kSuccessorUnitsMin * c_.options.disk_unit();
  for (const MemberId id : cluster.Voters()) {
    const auto found = reports_.find(id);
    if (id != c_.self && found != reports_.end() && found->second.current &&
        found->second.current_disk_limit_bytes > limit) {
      best = id;
      limit = found->second.current_disk_limit_bytes;
    }
  }
  return best;
}

std::string EmergencyCompactor::Objection(const membership::View& cluster) const {
  int64_t voters = 0;
  int64_t as_small = 0;
  for (const auto& [id, member] : cluster.members) {
    const std::string name = member.name.empty() ? HexId(id.value()) : member.name;
    const auto found = reports_.find(id);
    if (found == reports_.end()) {
      if (!c_.options.emergency_compaction_explicit) {
        return fmt::format("member {} has not reported its settings", name);
      }
    } else if (const Report& report = found->second; !report.objection.empty()) {
      return fmt::format("member {} {}", name, report.objection);
    } else if (!member.is_learner) {
      const int64_t limit = std::min(
          PercentOf(report.quota_bytes, kSimilarLimitPercent),
          PercentOf(std::min(report.disk_limit_bytes, quorum_disk_limit_), kSimilarDiskPercent));
      ++voters;
      as_small += limit <= space_.fill().limit ? 1 : 0;
    }
  }
  return as_small >= membership::QuorumOf(voters)
             ? ""
             : fmt::format("member {} has a smaller quota or disk than the majority",
                           PrintablePrefix(c_.options.name));
}

StatusOr<int64_t> EmergencyCompactor::Plan(const SpaceDemand& demand, int64_t newest) const {
  const mvcc::ReadView view = store_.View();
  const mvcc::Usage total = view.UsageOfPrefix("");
  const Fill fill = space_.fill();
  if (store_.published_compacting() || !fill.almost_full()) {
    return 0;
  }
  int64_t revision = 0;
  if (demand.revision > 0 && demand.revision <= newest) {
    // The reserve's writes are recent, so compacting them takes almost all history. Less is enough
    // if the store is then no longer almost full, because that refills the reserve too.
    const int64_t needed = fill.bytes - PercentOf(fill.limit, kRefilledPercent);
    MS_ASSIGN_OR_RETURN(const mvcc::ReadView::Freed freed,
                        view.PlanCompaction(needed, demand.revision));
    revision = freed.bytes >= needed ? freed.revision : demand.revision;
  }
  if (demand.free_bytes > 0 && fill.free() < demand.free_bytes && fill.HistoryMatters(total)) {
    const int64_t wanted =
        std::min(PercentOf(fill.limit, kFreedPercent), (fill.free() + total.history_bytes) / 2);
    const int64_t needed =
        (std::max(wanted, demand.free_bytes) - fill.free()) * (MS_FAULT(kCompactTooMuch) ? 3 : 1);
    MS_ASSIGN_OR_RETURN(const mvcc::ReadView::Freed freed, view.PlanCompaction(needed, newest));
    if (freed.bytes >= std::min(needed, PercentOf(fill.limit, 1)) &&
        fill.free() + freed.bytes > 0) {
      revision = std::max(revision, freed.revision);
    } else if (newest == view.revision()) {
      // The tombstones of the newest revision cannot be freed until another write follows.
      space_.OnCompactionUseless(newest);
    }
  }
  return revision > view.compact_revision() ? revision : 0;
}

void EmergencyCompactor::ReportResult(Error error, int64_t revision, const Fill& before) {
  if (error == Error::kCompacted) {
    return;  // Another member was faster.
  }
  if (error == Error::kOk) {
    compactions_.Add();
    ++c_.shared.emergency_compactions;
  }
  MS_LOG(kWarn,
         error == Error::kOk
             ? "compacted the oldest history because the store is almost full"
             : "an emergency compaction did not take effect; trying again if the store stays full")
      .Num("compact-revision", revision)
      .Num("store-used-bytes", before.bytes)
      .Num("limit-bytes", before.limit);
}

}  // namespace mainstay::member
