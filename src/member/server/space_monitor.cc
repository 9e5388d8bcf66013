#include "member/server/space_monitor.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/go_text.h"
#include "base/common/json.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/wire/parse.h"
#include "member/space/prefix_usage.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::server {
namespace {

constexpr std::chrono::seconds kFeaturePollInterval{5};
constexpr std::chrono::seconds kFeaturePollTimeout{3};
constexpr std::chrono::seconds kQuotaExportInterval{5};
constexpr std::chrono::minutes kAlmostFullWarningInterval{5};
constexpr size_t kPrefixesInWarning = 3;
// Every compaction makes each member hash its store, so emergency compactions are spaced out. There
// are at most this many in one retention period, and only one if they free less than 1% of the quota.
constexpr int kCompactionsPerRetention = 6;
// From this share of the quota on, a compaction takes all the history that it may, and not just half.
constexpr int64_t kUrgentPercent = 85;
// A store of up to this size has so few keys that the timer thread samples it.
constexpr int64_t kInlineSampleBytesMax = 16 << 10;
constexpr char kQuotaFullnessMetric[] = "mainstay_prefix_quota_used_ratio";

}  // namespace

SpaceMonitor::SpaceMonitor(Params params)
    : p_(params),
      compactions_(p_.metrics.AddCounter(
          "mainstay_emergency_compactions_total",
          "Compactions that this member ran as the leader because the store was almost full.")),
      live_bytes_(p_.metrics.AddGauge("mainstay_store_live_bytes",
                                      "Size of the current versions of all keys.")),
      history_bytes_(p_.metrics.AddGauge(
          "mainstay_store_history_bytes",
          "Size of the old versions and deleted keys, which a compaction can free.")),
      unsupported_members_(
          p_.metrics.AddGauge("mainstay_space_rules_unsupported_members",
                              "Members that run etcd or an older Mainstay. The reserve, pacing and "
                              "prefix quotas are off unless this is 0.")) {}

void SpaceMonitor::Tick(MonoTime now) {
  PollMembers(now);
  if (!p_.shared.repair.store_ok()) {
    samples_.clear();  // The revisions of a diverged store mean nothing to the other members.
    return;
  }
  const mvcc::ReadView view = p_.store.View();
  const mvcc::Usage total = view.UsageOfPrefix("");
  live_bytes_.Set(static_cast<double>(total.live_bytes));
  history_bytes_.Set(static_cast<double>(total.history_bytes));
  WarnIfAlmostFull(view, total, now);
  if (p_.options.emergency_compaction && p_.options.manages_space()) {
    CompactIfAlmostFull(view, total, now);
  }
  if (now >= next_export_ && !exporting_.load() &&
      !(p_.space.quotas()->empty() && exported_.empty())) {
    next_export_ = now + kQuotaExportInterval;
    exporting_.store(true);
    if (!p_.pool.TrySubmit([this] { ExportQuotas(); })) {
      exporting_.store(false);
    }
  }
}

void SpaceMonitor::SampleUsage(MonoTime now) {
  const mvcc::ReadView view = p_.store.View();
  p_.space.samples().AddTotal(view, now);
  if (now < next_sample_ || sampling_.exchange(true)) {
    return;
  }
  const auto sample = [this] {
    p_.space.samples().AddGroups(p_.store.View(), p_.clock.Now());
    sampling_.store(false);
  };
  // The pool has a low priority, so the first sample of a new cluster could miss its first writes there.
  if (view.UsageOfPrefix("").bytes() <= kInlineSampleBytesMax) {
    sample();
  } else if (!p_.pool.TrySubmit(sample)) {
    sampling_.store(false);
    return;
  }
  next_sample_ = now + kGroupSampleInterval;
}

void SpaceMonitor::PollMembers(MonoTime now) {
  const std::shared_ptr<const membership::View> cluster = p_.cluster.view();
  std::vector<MemberId> others;
  for (const auto& [id, member] : cluster->members) {
    if (id != p_.self) {
      others.push_back(id);
    }
  }
  if (p_.peers == nullptr || (now < next_poll_ && others == polled_) || polling_.exchange(true)) {
    return;
  }
  next_poll_ = now + kFeaturePollInterval;
  polled_ = others;
  QueryMembers(*p_.peers, others, {"GET", kFeaturesPath}, kFeaturePollTimeout,
               [this](const std::vector<MemberResponse>& responses) { OnFeatures(responses); });
}

// A member that does not respond keeps its previous classification, and a member that has never
// responded counts as supporting the rules. The reserve must stay open while a member is down. The
// guess is safe, because the rules never affect how an entry is applied.
void SpaceMonitor::OnFeatures(const std::vector<MemberResponse>& responses) {
  const std::vector<MemberId> before = p_.space.unsupported_members();
  std::vector<MemberId> unsupported;
  for (const auto& [member, result] : responses) {
    bool supports = std::ranges::count(before, member) == 0;
    if (result.ok() && (result->status == kHttpOk || result->status == kHttpNotFound)) {
      supports = std::ranges::count(Json(result->body)["features"].Strings(), kSpaceFeature) > 0;
      MutexLock lock(mu_);
      if (supports) {
        confirmed_.insert(member);
      } else {
        confirmed_.erase(member);
      }
    }
    if (!supports) {
      unsupported.push_back(member);
    }
  }
  if (before.empty() && !unsupported.empty()) {
    MS_LOG(kInfo, "the reserve, pacing and prefix quotas are off until all members support them")
        .Hex("unsupported-member-id", unsupported.front().value());
  } else if (!before.empty() && unsupported.empty()) {
    MS_LOG(kInfo, "all members now support the reserve, pacing and prefix quotas");
  }
  unsupported_members_.Set(static_cast<double>(unsupported.size()));
  p_.space.SetUnsupportedMembers(std::move(unsupported));
  polling_.store(false);
}

bool SpaceMonitor::AllMembersRunMainstay() {
  const std::shared_ptr<const membership::View> cluster = p_.cluster.view();
  MutexLock lock(mu_);
  std::erase_if(confirmed_, [&](MemberId id) { return cluster->Find(id) == nullptr; });
  return confirmed_.size() + 1 == cluster->members.size();
}

void SpaceMonitor::WarnIfAlmostFull(const mvcc::ReadView& view,
                                    const mvcc::Usage& total,
                                    MonoTime now) {
  const int64_t quota = p_.options.quota_bytes();
  if (quota < 0 || total.bytes() <= PercentOf(quota, kAlmostFullPercent) || now < next_warning_) {
    return;
  }
  next_warning_ = now + kAlmostFullWarningInterval;
  std::vector<std::string> largest;
  for (const auto& [prefix, usage] : LargestPrefixes(view, kPrefixesInWarning)) {
    largest.push_back(fmt::format("{} ({} live, {} history)", PrintablePrefix(prefix),
                                  HumanBytes(static_cast<uint64_t>(usage.live_bytes)),
                                  HumanBytes(static_cast<uint64_t>(usage.history_bytes))));
  }
  MS_LOG(kWarn, "the store is almost full; compact it, delete keys or raise --quota-backend-bytes")
      .Num("store-used-bytes", total.bytes())
      .Num("quota-size-bytes", quota)
      .Num("history-percent", total.history_bytes * 100 / total.bytes())
      .Str("largest-prefixes", Join(largest, ", "));
}

void SpaceMonitor::CompactIfAlmostFull(const mvcc::ReadView& view,
                                       const mvcc::Usage& total,
                                       MonoTime now) {
  // Followers take samples too, so that a new leader can compact at once.
  const MonoTime old_enough = now - p_.options.emergency_retention;
  samples_.push_back({now, view.revision()});
  while (samples_.size() > 1 && samples_[1].time <= old_enough) {
    samples_.pop_front();
  }
  const int64_t quota = p_.options.quota_bytes();
  const int64_t compacted = std::max<int64_t>(view.compact_revision(), 0);
  const int64_t newest = samples_.front().revision;
  // A compaction cannot be undone. So it ignores alarms, which can be stale, and it never erases
  // the history of an etcd member, whose operator relies on the configured retention.
  if (!HistoryFillsStore(quota, total) || !AllMembersRunMainstay() || total.history_bytes == 0 ||
      samples_.front().time > old_enough || newest <= compacted || now < next_compaction_ ||
      !p_.shared.leadership.leads() || p_.cluster.migrating() || p_.store.published_compacting() ||
      compacting_.exchange(true)) {
    return;
  }
  const bool worthwhile = total.history_bytes >= PercentOf(quota, 1);
  next_compaction_ =
      now + p_.options.emergency_retention / (worthwhile ? kCompactionsPerRetention : 1);
  const bool urgent = total.bytes() >= PercentOf(quota, kUrgentPercent);
  etcdserverpb::CompactionRequest request;
  request.set_revision(urgent ? newest : newest - (newest - compacted) / 2);
  const auto done = [this, total, quota, revision = request.revision()](const Reply& reply) {
    compactions_.Add(reply.error == Error::kOk ? 1 : 0);
    MS_LOG(
        kWarn,
        reply.error == Error::kOk
            ? "compacted the oldest history because the store is almost full"
            : "an emergency compaction did not take effect; trying again if the store stays full")
        .Num("compact-revision", revision)
        .Num("store-used-bytes", total.bytes())
        .Num("history-bytes", total.history_bytes)
        .Num("quota-size-bytes", quota);
    compacting_.store(false);
  };
  p_.consensus.ProposeOwn(RequestKind::kCompaction, wire::Serialize(request),
                          p_.shared.leadership.term(), Responder::Calling(done));
}

void SpaceMonitor::ExportQuotas() {
  std::set<MetricLabels> current;
  for (const QuotaUsage& measured : MeasureQuotas(p_.store.View(), *p_.space.quotas())) {
    for (const auto& [prefix, usage] : measured.fullest) {
      const MetricLabels labels{{"quota", measured.quota.pattern},
                                {"prefix", PrintablePrefix(prefix)}};
      p_.metrics
          .AddGauge(kQuotaFullnessMetric,
                    "Used fraction of the nearer limit of a prefix quota, for the 20 fullest "
                    "prefixes of each quota.",
                    labels)
          .Set(measured.quota.Fullness(usage));
      current.insert(labels);
    }
  }
  for (const MetricLabels& labels : exported_) {
    if (!current.contains(labels)) {
      p_.metrics.Remove(kQuotaFullnessMetric, labels);
    }
  }
  exported_ = std::move(current);
  exporting_.store(false);
}

}  // namespace mainstay::server
