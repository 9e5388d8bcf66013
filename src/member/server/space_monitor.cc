#include "member/server/space_monitor.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/go_text.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/wire/parse.h"
#include "member/request/reply.h"
#include "member/space/prefix_usage.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::server {
namespace {

constexpr std::chrono::seconds kQuotaExportInterval{5};
constexpr size_t kPrefixesInWarning = 3;
// Every compaction makes each member hash its store, so emergency compactions are spaced out. There
// are at most this many in one retention period, and only one if they free less than 1% of the quota.
constexpr int kCompactionsPerRetention = 6;
// From this share of the quota on, a compaction takes all the history that it may, and not just half.
constexpr int64_t kUrgentPercent = 85;
constexpr char kQuotaFullnessMetric[] = "mainstay_prefix_quota_used_ratio";

}  // namespace

SpaceMonitor::SpaceMonitor(const Context& context,
                           SpaceState& space,
                           const mvcc::Store& store,
                           Consensus& consensus,
                           const PeerFeatures& features)
    : c_(context),
      space_(space),
      store_(store),
      consensus_(consensus),
      features_(features),
      compactions_(c_.metrics.AddCounter(
          "mainstay_emergency_compactions_total",
          "Compactions that this member ran as the leader because the store was almost full.")),
      live_bytes_(c_.metrics.AddGauge("mainstay_store_live_bytes",
                                      "Size of the current versions of all keys.")),
      history_bytes_(c_.metrics.AddGauge(
          "mainstay_store_history_bytes",
          "Size of the old versions and deleted keys, which a compaction can free.")),
      unsupported_members_(
          c_.metrics.AddGauge("mainstay_space_rules_unsupported_members",
                              "Members that run etcd or an older Mainstay. The reserve, pacing and "
                              "prefix quotas are off unless this is 0.")) {}

void SpaceMonitor::Tick(MonoTime now) {
  NoticeUnsupportedMembers();
  if (!c_.shared.repair.store_ok()) {
    samples_.clear();  // The revisions of a diverged store mean nothing to the other members.
    return;
  }
  const mvcc::ReadView view = store_.View();
  const mvcc::Usage total = view.UsageOfPrefix("");
  live_bytes_.Set(static_cast<double>(total.live_bytes));
  history_bytes_.Set(static_cast<double>(total.history_bytes));
  WarnIfAlmostFull(view, total, now);
  if (c_.options.emergency_compaction && c_.options.manages_space()) {
    CompactIfAlmostFull(view, total, now);
  }
  if (now >= next_export_ && !exporting_.load() &&
      !(space_.quotas()->empty() && exported_.empty())) {
    next_export_ = now + kQuotaExportInterval;
    exporting_.store(true);
    if (!c_.maintenance_pool.TrySubmit([this] { ExportQuotas(); })) {
      exporting_.store(false);
    }
  }
}

// This member checks its own clients' writes until some member is known to lack the space rules.
// Those checks need no support from the others, because they never affect how an entry is applied.
void SpaceMonitor::NoticeUnsupportedMembers() {
  const std::vector<MemberId> before = space_.unsupported_members();
  std::vector<MemberId> unsupported = features_.Lacking(Feature::kSpaceRules);
  if (before.empty() && !unsupported.empty()) {
    MS_LOG(kInfo, "the reserve, pacing and prefix quotas are off until all members support them")
        .Hex("unsupported-member-id", unsupported.front().value());
  } else if (!before.empty() && unsupported.empty()) {
    MS_LOG(kInfo, "all members now support the reserve, pacing and prefix quotas");
  }
  unsupported_members_.Set(static_cast<double>(unsupported.size()));
  space_.SetUnsupportedMembers(std::move(unsupported));
}

void SpaceMonitor::WarnIfAlmostFull(const mvcc::ReadView& view,
                                    const mvcc::Usage& total,
                                    MonoTime now) {
  const int64_t quota = c_.options.quota_bytes();
  if (quota < 0 || total.bytes() <= PercentOf(quota, kAlmostFullPercent) || !warnings_.Allow(now)) {
    return;
  }
  std::vector<std::string> largest;
  for (const auto& [prefix, usage] :
       LargestPrefixes(*c_.options.key_schema, view, kPrefixesInWarning)) {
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
  const MonoTime old_enough = now - c_.options.emergency_retention;
  samples_.push_back({now, view.revision()});
  while (samples_.size() > 1 && samples_[1].time <= old_enough) {
    samples_.pop_front();
  }
  const int64_t quota = c_.options.quota_bytes();
  const int64_t compacted = std::max<int64_t>(view.compact_revision(), 0);
  const int64_t newest = samples_.front().revision;
  // A compaction cannot be undone. So it ignores alarms, which can be stale, and it never erases
  // the history of an etcd member, whose operator relies on the configured retention.
  if (!HistoryFillsStore(quota, total) || features_.OfAll(Feature::kSpaceRules) != Support::kYes ||
      total.history_bytes == 0 || samples_.front().time > old_enough || newest <= compacted ||
      now < next_compaction_ || !c_.shared.leadership.leads() || c_.cluster.migrating() ||
      store_.published_compacting() || compacting_.exchange(true)) {
    return;
  }
  const bool worthwhile = total.history_bytes >= PercentOf(quota, 1);
  next_compaction_ =
      now + c_.options.emergency_retention / (worthwhile ? kCompactionsPerRetention : 1);
  const bool urgent = total.bytes() >= PercentOf(quota, kUrgentPercent);
  etcdserverpb::CompactionRequest request;
  request.set_revision(urgent ? newest : newest - (newest - compacted) / 2);
  const auto done = [this, total, quota, revision = request.revision()](const Reply& reply) {
    if (reply.error == Error::kOk) {
      compactions_.Add();
      ++c_.shared.emergency_compactions;
    }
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
  consensus_.ProposeOwn(RequestKind::kCompaction, wire::Serialize(request),
                        c_.shared.leadership.term(), Responder::Calling(done));
}

void SpaceMonitor::ExportQuotas() {
  std::set<MetricLabels> current;
  for (const QuotaUsage& measured : MeasureQuotas(store_.View(), *space_.quotas())) {
    for (const auto& [prefix, usage] : measured.fullest) {
      const MetricLabels labels{{"quota", measured.quota.pattern},
                                {"prefix", PrintablePrefix(prefix)}};
      c_.metrics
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
      c_.metrics.Remove(kQuotaFullnessMetric, labels);
    }
  }
  exported_ = std::move(current);
  exporting_.store(false);
}

}  // namespace mainstay::server
