// SpaceMonitor does the periodic work that keeps the store from filling up. It runs emergency
// compactions, warns about an almost full store, and exports the usage as metrics.
//
// Threads     Tick() runs on the timer thread, about once per second. Responses from Raft
//             and from the worker pool arrive on other threads.
// Ownership   The Raft driver and the pool must have stopped before destruction.
// Sources     docs/operations/overload.md.
#pragma once

#include <atomic>
#include <deque>
#include <set>
#include <vector>

#include "base/common/log_limit.h"
#include "member/context/context.h"
#include "member/context/peer_features.h"
#include "member/replication/consensus.h"
#include "member/space/space_state.h"

namespace mainstay::server {

class SpaceMonitor {
 public:
  SpaceMonitor(const Context& context,
               SpaceState& space,
               const mvcc::Store& store,
               Consensus& consensus,
               const PeerFeatures& features);

  // Does the work that is due at `now`.
  void Tick(MonoTime now);

 private:
  struct Sample {
    MonoTime time;
    int64_t revision;
  };

  void NoticeUnsupportedMembers();
  void WarnIfAlmostFull(const mvcc::ReadView& view, const mvcc::Usage& total, MonoTime now);
  void CompactIfAlmostFull(const mvcc::ReadView& view, const mvcc::Usage& total, MonoTime now);
  // Updates the metrics of the prefix quotas. Runs on the worker pool.
  void ExportQuotas();

  const Context& c_;
  SpaceState& space_;
  const mvcc::Store& store_;
  Consensus& consensus_;
  const PeerFeatures& features_;
  Counter& compactions_;
  Gauge& live_bytes_;
  Gauge& history_bytes_;
  Gauge& unsupported_members_;
  // These flags are true while a compaction or ExportQuotas() is outstanding.
  std::atomic<bool> compacting_{false}, exporting_{false};
  std::set<MetricLabels> exported_;  // Belongs to ExportQuotas() while `exporting_` is true.

  // The fields below are used only on the timer thread.
  std::deque<Sample> samples_;  // The store's revision during the retention period, oldest first.
  MonoTime next_compaction_{0}, next_export_{0};
  LogLimit warnings_{std::chrono::minutes(5)};
};

}  // namespace mainstay::server
