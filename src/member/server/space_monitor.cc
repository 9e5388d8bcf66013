#include "member/server/space_monitor.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/go_text.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "member/request/reply.h"
#include "member/space/prefix_usage.h"

namespace mainstay::member {
namespace {

// Measuring the prefix quotas can visit many prefixes, so it runs on a pool, and not at every tick.
constexpr std::chrono::seconds kQuotaExportInterval{5};
// Enough to name the cause of a full store, and few enough for one log line.
constexpr size_t kPrefixesInWarning = 3;
// These texts are in the order of Limiter.
constexpr const char* kLimiterNames[] = {"quota", "disk", "memory"};
constexpr const char* kAlmostFullWarnings[] = {
    "the store is almost full; compact it, delete keys or raise --quota-backend-bytes",
    "the store is almost full; compact it, delete keys or enlarge the disk",
    "the store is almost full; compact it, delete keys or give the members more memory"};

}  // namespace

SpaceMonitor::SpaceMonitor(const Context& context,
                           SpaceState& space,
                           const mvcc::Store& store,
                           const Alarms& alarms)
    : c_(context),
      space_(space),
      store_(store),
      alarms_(alarms),
      live_bytes_(c_.metrics.AddGauge("mainstay_store_live_bytes",
                                      "Size of the current versions of all keys.")),
      history_bytes_(c_.metrics.AddGauge(
          "mainstay_store_history_bytes",
          "Size of the old versions and deleted keys, which a compaction can free.")),
      used_ratio_(c_.metrics.AddGauge("mainstay_store_used_ratio",
                                      "Size of the store as a fraction of the quota, or of what "
                                      "the disks or the memory can hold if that is less.")),
      // This metric has no labels, because metrics need no login and prefixes are parts of keys.
      quota_used_ratio_(c_.metrics.AddGauge(
          "mainstay_prefix_quota_used_ratio",
          "Used fraction of the prefix quota that is closest to its limit, or 0 without quotas.")),
      unsupported_members_(c_.metrics.AddGauge("mainstay_space_rules_unsupported_members",
                                               "Members that run etcd. The reserve and "
                                               "prefix quotas are off unless this is 0.")) {
  c_.metrics.AddGaugeFn("mainstay_index_memory_used_ratio",
                        "Memory of the key index and the leases as a fraction of their budget. The "
                        "store is full at 1.",
                        [&space] {
                          return static_cast<double>(space.sizes().memory) /
                                 static_cast<double>(space.fill().index_budget);
                        });
}

void SpaceMonitor::Tick(MonoTime now) {
  NoticeUnsupportedMembers();
  if (!c_.shared.repair.store_ok()) {
    return;  // The sizes of a faulty store may be wrong, and would mislead the operator.
  }
  const mvcc::ReadView view = store_.View();
  const mvcc::Usage total = view.UsageOfPrefix("");
  live_bytes_.Set(static_cast<double>(total.live_bytes));
  history_bytes_.Set(static_cast<double>(total.history_bytes));
  const Fill fill = space_.fill_within_quota();
  // The ratio and the warning use fill_within_quota(), because the operator must see the quota
  // coming even where a stored alarm enforces it. A full disk can make the limit 0.
  used_ratio_.Set(static_cast<double>(fill.bytes) / std::max(static_cast<double>(fill.limit), 1.0));
  WarnIfAlmostFull(view, total, now);
  ReportIfFull();
  if (space_.quotas()->empty()) {
    quota_used_ratio_.Set(0);
  } else if (now >= next_export_ && !exporting_.load()) {
    next_export_ = now + kQuotaExportInterval;
    exporting_.store(true);
    if (!c_.maintenance_pool.TrySubmit([this] { ExportQuotas(); })) {
      exporting_.store(false);
    }
  }
}

// Turns the reserve and the prefix quotas off while a member runs etcd. Each member enforces them
// only on its own clients, before it proposes. etcd does not, so its clients could exceed a prefix
// quota at will. At the quota, etcd also raises the stored NOSPACE alarm, which stops the puts on
// all members, so the reserve could not be used. A member that has not been heard from counts as
// supporting the rules. A wrong guess is safe, because they never affect how an entry is applied.
void SpaceMonitor::NoticeUnsupportedMembers() {
  const std::vector<MemberId> unsupported = c_.EtcdMembers();
  if (space_.supported() && !unsupported.empty()) {
    MS_LOG(kInfo, "the reserve and prefix quotas are off until all members support them")
        .Hex("unsupported-member-id", unsupported.front().value());
  } else if (!space_.supported() && unsupported.empty()) {
    MS_LOG(kInfo, "all members now support the reserve and prefix quotas");
  }
  unsupported_members_.Set(static_cast<double>(unsupported.size()));
  space_.set_supported(unsupported.empty());
}

void SpaceMonitor::WarnIfAlmostFull(const mvcc::ReadView& view,
                                    const mvcc::Usage& total,
                                    MonoTime now) {
  const Fill fill = space_.fill_within_quota();
  // On a full disk, even an empty store is at its limit. It has nothing to compact or to delete,
  // and the percentage below would divide by zero.
  if (!fill.almost_full() || total.bytes() == 0 || !warnings_.Allow(now)) {
    return;
  }
  const std::string objection = space_.compaction_policy().objection;
  std::vector<std::string> largest;
  for (const auto& [prefix, usage] :
       LargestPrefixes(*c_.options.key_schema, view, kPrefixesInWarning)) {
    const std::string resource = PrintablePrefix(c_.options.key_schema->ResourceOf(prefix));
    largest.push_back(fmt::format("{} ({} live, {} history)",
                                  WithResource(PrintablePrefix(prefix), resource),
                                  HumanBytes(static_cast<uint64_t>(usage.live_bytes)),
                                  HumanBytes(static_cast<uint64_t>(usage.history_bytes))));
  }
  MS_LOG(kWarn, kAlmostFullWarnings[static_cast<size_t>(fill.limiter)])
      .Num("store-used-bytes", total.bytes())
      .Num("quota-size-bytes", c_.options.quota_bytes())
      .Num("limit-bytes", fill.limit)
      .Num("history-percent", total.history_bytes * 100 / total.bytes())
      .Str("emergency-compaction", objection.empty() ? "on" : "off, because " + objection)
      .Str("largest-prefixes", Join(largest, ", "));
}

void SpaceMonitor::ReportIfFull() {
  // Unlike fill_within_quota(), fill() leaves out a quota that the stored alarm enforces. That
  // alarm reports itself and lasts until it is disarmed, so "no longer full" would be untrue.
  const Fill fill = space_.fill();
  // A full store raises no stored alarm, but the alerts that were written for etcd watch the
  // alarm's metric. When space is back, the metric must stay set if a stored alarm exists too.
  if (const AlarmMember own{c_.self, AlarmType::kNoSpace}; fill.full() || was_full_) {
    alarms_.Export(own, fill.full() || alarms_.Has(own));
  }
  if (std::exchange(was_full_, fill.full()) != fill.full()) {
    MS_LOG(kWarn,
           fill.full()
               ? "the store is full (NOSPACE); refusing ordinary writes until there is space again"
               : "the store is no longer full")
        .Num("store-used-bytes", fill.bytes)
        .Num("limit-bytes", fill.limit)
        .Str("limited-by", kLimiterNames[static_cast<size_t>(fill.limiter)]);
  }
}

void SpaceMonitor::ExportQuotas() {
  double fullest = 0;
  for (const QuotaUsage& measured : MeasureQuotas(store_.View(), *space_.quotas())) {
    for (const auto& [prefix, usage] : measured.fullest) {
      fullest = std::max(fullest, measured.quota.Fullness(usage));
    }
  }
  quota_used_ratio_.Set(fullest);
  exporting_.store(false);
}

}  // namespace mainstay::member
