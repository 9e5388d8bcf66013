// The metrics that the applier updates. They are registered once and cached here, so that applying
// an entry needs no registry lookup.
#pragma once

#include <array>
#include <cstdint>
#include <iterator>
#include <memory>
#include <string_view>

#include "base/common/metrics.h"
#include "member/datadir/request_mark.h"
#include "member/request/request_kinds.h"
#include "member/request/slow_line_limit.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

class ApplyMetrics {
 public:
  explicit ApplyMetrics(MetricRegistry& registry);
  // Records how long it took to apply one request of type `kind`.
  void ObserveApply(uint32_t kind, bool success, double seconds) {
    Observe(apply_, kind, success, seconds);
  }
  // Records the time from when a request was accepted for proposal until its reply was sent.
  void ObserveRequest(uint32_t kind, bool success, double seconds) {
    Observe(request_, kind, success, seconds);
  }

  // Updates the gauges that mirror the membership: the cluster version and the known peers.
  void ShowCluster(std::shared_ptr<const membership::View> view, MemberId self);

  // Shows the last applied request, by which `recover-quorum` compares this member with the backups.
  void ShowLastRequest(RequestMark mark) const {
    last_request_index.Set(static_cast<double>(mark.index.value()));
    last_request_tag.Set(static_cast<double>(mark.tag));
  }

  Gauge& applied_total;
  Gauge& last_request_index;
  Gauge& last_request_tag;
  Gauge& is_learner;
  Counter& slow_applies;
  SlowLineLimit slow_lines;
  // Adds the ranges, puts and deletes of one request to their counters. As in etcd, a request with
  // more than one operation also counts as a transaction.
  void Count(const mvcc::Store::Counts& counts);

  Counter& ranges;
  Counter& puts;
  Counter& deletes;
  Counter& txns;
  Gauge& put_bytes;
  Gauge& keys;
  Histogram& compaction_pause_ms;
  Histogram& compaction_total_ms;
  Gauge& compaction_last;
  Counter& compaction_keys;
  Histogram& index_compaction_pause_ms;

 private:
  // The number of request types, plus one for unknown types.
  static constexpr size_t kKinds = std::size(kRequestKinds) + 1;
  using Slots = std::array<Histogram*, 2 * kKinds>;
  static size_t KindSlot(uint32_t kind);
  void Observe(Slots& slots, uint32_t kind, bool success, double seconds) {
    const size_t kind_slot = KindSlot(kind);
    if (slots[2 * kind_slot] == nullptr) {
      AddKind(kind_slot);
    }
    slots[2 * kind_slot + (success ? 1 : 0)]->Observe(seconds);
  }
  // Registers the latency histograms for one request type. The constructor does this for the common
  // types, such as key and lease requests. The many other types, such as auth requests, are
  // registered on first use.
  void AddKind(size_t kind_slot);

  MetricRegistry& registry_;
  std::shared_ptr<const membership::View> shown_cluster_;
  Slots apply_{};
  Slots request_{};
};

}  // namespace mainstay::member
