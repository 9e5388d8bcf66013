// SpaceMonitor does the periodic work that keeps the store from filling up. It runs emergency
// compactions, warns about an almost full store, samples the usage and exports it as metrics, and finds
// out whether all members support the reserve and prefix quotas.
//
// Threads     Tick() runs on the timer thread, about once per second. Responses from Raft, from peers
//             and from the worker pool arrive on other threads.
// Ownership   The transport, the Raft driver and the pool must have stopped before destruction.
// Sources     docs/operations/overload.md.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <set>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "member/repair/query_members.h"
#include "member/replication/consensus.h"
#include "member/space/space_state.h"
#include "member/state/shared_state.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

// A GET on this peer path returns the features that the member has beyond etcd's, as JSON.
inline constexpr char kFeaturesPath[] = "/mainstay/features";
// The feature that stands for the reserve, pacing and prefix quotas.
inline constexpr char kSpaceFeature[] = "space-rules";

class SpaceMonitor {
 public:
  struct Params {
    const Options& options;
    const Clock& clock;
    MetricRegistry& metrics;
    const SharedState& shared;
    SpaceState& space;
    const mvcc::Store& store;
    const membership::Cluster& cluster;
    Consensus& consensus;
    WorkPool& pool;
    transport::Peers* peers;  // Null if the member runs without a peer transport.
    MemberId self;
  };
  explicit SpaceMonitor(Params params);

  // Does the work that is due at `now`.
  void Tick(MonoTime now);
  // Adds the samples of the store's size that are due at `now`. Call it after Tick(), but only once the
  // member is ready, so that the entries that it applies at startup do not count as growth.
  void SampleUsage(MonoTime now);

 private:
  struct Sample {
    MonoTime time;
    int64_t revision;
  };

  void PollMembers(MonoTime now);
  void OnFeatures(const std::vector<MemberResponse>& responses);
  // Returns true if the last response of every other member has shown that it runs Mainstay.
  bool AllMembersRunMainstay();
  void WarnIfAlmostFull(const mvcc::ReadView& view, const mvcc::Usage& total, MonoTime now);
  void CompactIfAlmostFull(const mvcc::ReadView& view, const mvcc::Usage& total, MonoTime now);
  // Updates the metrics of the prefix quotas. Runs on the worker pool.
  void ExportQuotas();

  const Params p_;
  Counter& compactions_;
  Gauge& live_bytes_;
  Gauge& history_bytes_;
  Gauge& unsupported_members_;
  // These flags are true while a compaction, a poll, ExportQuotas() or a sample is outstanding.
  std::atomic<bool> compacting_{false}, polling_{false}, exporting_{false}, sampling_{false};
  std::set<MetricLabels> exported_;  // Belongs to ExportQuotas() while `exporting_` is true.

  Mutex mu_;
  std::set<MemberId> confirmed_ ABSL_GUARDED_BY(mu_);  // The members known to have kSpaceFeature.

  // The fields below are used only on the timer thread.
  std::deque<Sample> samples_;    // The store's revision during the retention period, oldest first.
  std::vector<MemberId> polled_;  // The members of the last poll.
  MonoTime next_poll_{0}, next_warning_{0}, next_compaction_{0}, next_export_{0}, next_sample_{0};
};

}  // namespace mainstay::server
