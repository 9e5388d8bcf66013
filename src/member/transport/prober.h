// Prober sends GET /raft/probing to one peer every kProbeInterval, to measure the round-trip time
// and the difference between the clocks. It stores both in the ProbeTable, and warns about clock
// drift.
//
// This is the prober of etcd's rafthttp, so it also works with etcd peers. Its results serve
// metrics and diagnostics. The choice of a path does not use them, but the pings of
// path_selector.h.
//
// Threads     All methods run on the "peer" event loop.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "member/transport/link_part.h"

namespace mainstay::transport {

class Prober : public Requester {
 public:
  explicit Prober(LinkRef link);
  ~Prober() override;

  void OnEnd(const net::Ended& ended) override;

 private:
  void ScheduleProbe();
  void Probe();

  const MetricLabels labels_;
  Histogram& round_trips_;
  MonoTime sent_at_{};
  // Smoothed round-trip time, or 0 before the first response.
  std::chrono::nanoseconds smoothed_{};
  std::deque<std::chrono::nanoseconds> recent_;  // The last round-trip times, oldest first.
  // False if the last probe failed. Only the first of several consecutive failures is logged.
  bool healthy_ = true;
  net::LoopTimer timer_;
};

// Returns the response body for GET /raft/probing, such as
// {"OK":true,"Now":"2026-01-02T03:04:05.678901234Z"}.
std::string ProbeResponse(WallTime now);
// Returns the time in a probe response, or nullopt if the response is malformed or not OK.
std::optional<WallTime> ParseProbeResponse(std::string_view json);

}  // namespace mainstay::transport
