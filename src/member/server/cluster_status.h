// StatusCollector asks all members for their state, and judges the health of the cluster. It serves
// `mainstayctl status` and the HTTP path /can-stop.
//
// Invariants  I1 A response reflects only reports that were requested after its own request arrived.
// Threads     All methods are thread-safe.
// Limits      One round of queries runs at a time, and up to 1,024 requests wait for the next round.
// Sources     docs/operations/status.md.
#pragma once

#include <atomic>
#include <string>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "member/context/fan_out.h"
#include "member/context/sequence.h"
#include "member/replication/leader_log.h"
#include "member/server/server.h"

namespace mainstay::server {

// A GET on this peer path returns the member's mainstay.MemberReport in protobuf encoding.
inline constexpr transport::Route kReportRoute{"GET", "/mainstay/report"};

class StatusCollector {
 public:
  struct Params {
    const Server& server;
    Clock& clock;
    MetricRegistry& metrics;
    const SharedState& shared;
    const LeaderLog& leader_log;
    transport::Peers& peers;
  };
  explicit StatusCollector(Params params);

  // Implements Server::ClusterStatus().
  void Collect(Responder responder);
  // Returns this member's encoded mainstay.MemberReport.
  std::string OwnReport() const;
  // Makes this member report that it is shutting down, so that the others no longer rely on it.
  void OnShutdown() { stopping_.store(true); }
  // Updates the metrics of the failure tolerance from the connections to the other members.
  void UpdateMetrics();

 private:
  // Runs rounds of queries until no request is waiting.
  Sequence RunRounds();
  // Sends the queries of one round, and completes `step` with a ClusterStatusResult.
  void StartRound(Step& step);

  const Params p_;
  Gauge& tolerance_;
  Gauge& full_tolerance_;
  std::atomic<bool> stopping_{false};
  Mutex mu_;
  std::vector<Responder> waiting_ ABSL_GUARDED_BY(mu_);
  bool running_ ABSL_GUARDED_BY(mu_) = false;
};

}  // namespace mainstay::server
