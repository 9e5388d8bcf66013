// Implements the HTTP health endpoints /health, /livez and /readyz.
//
// Threads     A request is handled on its stream's event loop.
// Sources     etcd: server/etcdserver/api/etcdhttp/health.go.
#pragma once

#include <string_view>

#include "api/http/exchange.h"
#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "base/common/metrics.h"

namespace mainstay::http {

// The metrics that count the outcomes of health checks.
struct HealthMetrics {
  explicit HealthMetrics(MetricRegistry& registry);
  // Records the outcome of the check `name`. `type` is "livez" or "readyz".
  void Count(std::string_view type, std::string_view name, bool ok);

  MetricRegistry& registry;
  Counter& success;
  Counter& failures;
};

// Handles a request for /health, /livez or /readyz and returns true. The response may be sent
// later, if a check has to wait for a read barrier. For any other path, does nothing and returns
// false.
bool ServeHealth(api::Loop& loop, HealthMetrics& metrics, const ExchangePtr& exchange);

}  // namespace mainstay::http
