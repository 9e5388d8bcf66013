// /health, /livez and /readyz.
//
// Threads  The stream's loop.
// Sources  etcd: server/etcdserver/api/etcdhttp/health.go.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "api/http/exchange.h"
#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "base/common/metrics.h"

namespace mainstay::http {

struct HealthMetrics {
  explicit HealthMetrics(MetricRegistry& registry);
  // One check's outcome, of `type` "livez" or "readyz".
  void Count(std::string_view type, std::string_view name, bool ok);

  MetricRegistry& registry;
  Counter& success;
  Counter& failures;
};

// Returns why clients or members will refuse this member's certificate, or an empty string. It is
// null for a member without TLS. Thread-safe.
using CertificateCheck = std::function<std::string()>;

// True if `path` is one of these endpoints; it will be answered.
bool ServeHealth(rpc::Loop& loop,
                 HealthMetrics& metrics,
                 const CertificateCheck& certificate,
                 const ExchangePtr& exchange);

}  // namespace mainstay::http
