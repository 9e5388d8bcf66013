// Implements the HTTP health endpoints /health, /livez and /readyz.
//
// Threads     A request is handled on its stream's event loop.
// Sources     etcd: server/etcdserver/api/etcdhttp/health.go.
#pragma once

#include <functional>
#include <string>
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

// Returns the reason why clients or peers would reject this member's certificate, or an empty
// string if the certificate is valid. The function must be thread-safe. It is null on a member
// without TLS.
using CertificateCheck = std::function<std::string()>;

// Returns false if the request's path is not a health endpoint. Otherwise returns true, and
// responds either immediately or after a read barrier.
bool ServeHealth(rpc::Loop& loop,
                 HealthMetrics& metrics,
                 const CertificateCheck& certificate,
                 const ExchangePtr& exchange);

}  // namespace mainstay::http
