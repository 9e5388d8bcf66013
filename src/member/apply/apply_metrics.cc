// The names, help texts and buckets are etcd's, so that its dashboards and alerts keep working.
#include "member/apply/apply_metrics.h"

#include <iterator>
#include <utility>

#include "base/common/coding.h"

namespace mainstay::member {

size_t ApplyMetrics::KindSlot(uint32_t kind) {
  const RequestKindInfo* const info = FindRequestKind(kind);
  return info != nullptr ? static_cast<size_t>(info - kRequestKinds) : kKinds - 1;
}

ApplyMetrics::ApplyMetrics(MetricRegistry& r)
    : applied_total(r.AddGauge("etcd_server_proposals_applied_total",
                               "The total number of consensus proposals applied.")),
      last_request_index(r.AddGauge("mainstay_last_request_index",
                                    "The Raft index of the last request that this member has "
                                    "applied, or 0 if it is unknown.")),
      last_request_tag(r.AddGauge(
          "mainstay_last_request_tag",
          "A number that tells that request from others at the same index, as after a revert.")),
      is_learner(r.AddGauge("etcd_server_is_learner",
                            "Whether or not this member is a learner. 1 if is, 0 otherwise.")),
      slow_applies(r.AddCounter(
          "etcd_server_slow_apply_total",
          "The total number of slow apply requests (likely overloaded from slow disk).")),
      slow_lines(r),
      ranges(r.AddCounter("etcd_mvcc_range_total", "Total number of ranges seen by this member.")),
      puts(r.AddCounter("etcd_mvcc_put_total", "Total number of puts seen by this member.")),
      deletes(
          r.AddCounter("etcd_mvcc_delete_total", "Total number of deletes seen by this member.")),
      txns(r.AddCounter("etcd_mvcc_txn_total", "Total number of txns seen by this member.")),
      put_bytes(r.AddGauge("etcd_debugging_mvcc_total_put_size_in_bytes",
                           "The total size of put kv pairs seen by this member.")),
      keys(r.AddGauge("etcd_debugging_mvcc_keys_total", "Total number of keys.")),
      compaction_pause_ms(
          r.AddHistogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                         "Bucketed histogram of db compaction pause duration.",
                         ExponentialBuckets(1, 2, 13))),
      compaction_total_ms(
          r.AddHistogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                         "Bucketed histogram of db compaction total duration.",
                         ExponentialBuckets(100, 2, 14))),
      compaction_last(r.AddGauge("etcd_debugging_mvcc_db_compaction_last",
                                 "The unix time of the last db compaction. Resets to 0 on start.")),
      compaction_keys(r.AddCounter("etcd_debugging_mvcc_db_compaction_keys_total",
                                   "Total number of db keys compacted.")),
      index_compaction_pause_ms(
          r.AddHistogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
                         "Bucketed histogram of index compaction pause duration.",
                         ExponentialBuckets(0.5, 2, 14))),
      registry_(r) {
  for (size_t i = 0; i < std::size(kRequestKinds); ++i) {
    const RequestScope scope = kRequestKinds[i].scope;
    // The common types are exported from the start. The others would mostly add empty histograms.
    if (scope == RequestScope::kKeys ||
        (scope == RequestScope::kCluster && kRequestKinds[i].kind != RequestKind::kRevisionBump)) {
      AddKind(i);
    }
  }
}

void ApplyMetrics::AddKind(size_t kind_slot) {
  const std::string name(kind_slot + 1 < kKinds ? kRequestKinds[kind_slot].name : "Unknown");
  for (size_t ok = 0; ok < 2; ++ok) {
    const std::string success = ok == 1 ? "true" : "false";
    apply_[2 * kind_slot + ok] = &registry_.AddHistogram(
        "etcd_server_apply_duration_seconds",
        "The latency distributions of v2 apply called by backend.",
        ExponentialBuckets(0.0001, 2, 20), {{"version", "v3"}, {"op", name}, {"success", success}});
    request_[2 * kind_slot + ok] = &registry_.AddHistogram(
        "etcd_server_request_duration_seconds",
        "Response latency distribution in seconds for each type.", ExponentialBuckets(0.001, 2, 14),
        {{"type", name}, {"success", success}});
  }
}

void ApplyMetrics::Count(const mvcc::Store::Counts& counts) {
  // This mirrors etcd, which counts by the number of operations and not by the request's type.
  if (counts.total() > 1) {
    txns.Add();
  }
  const auto add = [](auto& metric, int64_t n) {
    // Most counts of a request are 0, and need no update of a shared counter.
    if (n != 0) {
      metric.Add(static_cast<double>(n));
    }
  };
  add(ranges, counts.ranges);
  add(puts, counts.puts);
  add(deletes, counts.deletes);
  add(put_bytes, counts.put_bytes);
}

void ApplyMetrics::ShowCluster(std::shared_ptr<const membership::View> view, MemberId self) {
  const auto show = [&](const membership::View& cluster) {
    if (const std::string& version = cluster.cluster_version; !version.empty()) {
      registry_
          .AddGauge("etcd_cluster_version",
                    "Which version is running. 1 for 'cluster_version' label with current cluster "
                    "version",
                    {{"cluster_version", version.substr(0, version.rfind('.'))}})
          .Set(version == view->cluster_version ? 1 : 0);
    }
    // Report every member as a known peer, including this member itself, as etcd does.
    for (const auto& [id, member] : cluster.members) {
      registry_
          .AddGauge("etcd_network_known_peers", "The current number of known peers.",
                    {{"Local", HexId(self.value())}, {"Remote", HexId(id.value())}})
          .Set(view->Find(id) != nullptr ? 1 : 0);
    }
  };
  // Visit the previous membership too. The gauges of a removed member and of the old cluster
  // version would otherwise stay at 1.
  if (shown_cluster_ != nullptr) {
    show(*shown_cluster_);
  }
  show(*view);
  shown_cluster_ = std::move(view);
}

}  // namespace mainstay::member
