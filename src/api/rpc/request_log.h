// RequestLog writes the lines about clients: slow requests, each request at level debug, and the
// clients that cost most (docs/operations.md, "Who makes it slow?").
//
// Invariants  I1 no line holds a value, a password or a token.
// Threads     Any loop. A request that gets no line takes no lock.
// Limits      server::SlowLineLimit bounds each kind of warning.
// Sources     etcd: server/etcdserver/api/v3rpc/interceptor.go and txn/util.go, for the texts.
#pragma once

#include <chrono>
#include <vector>

#include "api/rpc/call_trace.h"
#include "api/rpc/cost_table.h"
#include "api/rpc/method.h"
#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "member/request/slow_line_limit.h"

namespace mainstay::rpc {

struct RequestLogOptions {
  std::chrono::nanoseconds slow_request = std::chrono::milliseconds(300);
  std::chrono::nanoseconds slow_read = std::chrono::milliseconds(100);
  std::chrono::nanoseconds cost_interval{0};  // 0 means that costs are not counted
};

class RequestLog {
 public:
  RequestLog(RequestLogOptions options, Clock& clock, MetricRegistry& metrics);

  void OnCallEnded(const Method& method, const CallTrace& trace);

  // The time until all loops hand in their tables. REQUIRES: cost_interval > 0.
  std::chrono::nanoseconds UntilIntervalEnds() const;
  // Returns true to the first loop, which calls LogCosts() after the others had time to follow.
  bool SubmitCosts(const std::vector<ClientCost>& entries);
  void LogCosts();

 private:
  void LogStats(const Method& method, const CallTrace& trace, bool slow);
  void LogSlowRead(const Method& method, const CallTrace& trace, std::chrono::nanoseconds took);

  const RequestLogOptions options_;
  Clock& clock_;
  const MonoTime began_;
  Counter& slow_requests_;
  Counter& slow_applies_;
  server::SlowLineLimit request_lines_, read_lines_;

  Mutex mu_;
  std::vector<ClientCost> costs_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::rpc
