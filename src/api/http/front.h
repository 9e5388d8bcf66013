// HttpFront handles all requests on the client port that are not gRPC, and all requests on
// --listen-metrics-urls.
//
// Role        It routes each request to the health endpoints, /metrics, /version, /debug/vars, the
//             profiler or the JSON gateway.
// Threads     OnRequest() can run on any event loop that has an api::NetLoop.
// Ownership   The constructor's arguments must outlive the HttpFront, which must outlive the
//             net::Server.
// Sources     etcd: server/embed/serve.go.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "api/http/exchange.h"
#include "api/http/health.h"
#include "api/rpc/services.h"
#include "net/http/http.h"

namespace mainstay::api::admin {
class StatusCollector;
}

namespace mainstay::http {

struct FrontOptions {
  // If true, only the health endpoints and /metrics are served, without CORS or the host whitelist.
  // It is set for --listen-metrics-urls.
  bool metrics_only = false;
  bool gateway = true;                              // Set by --enable-grpc-gateway.
  bool profiles = false;                            // Set by --enable-pprof.
  std::string mainstay_version{}, commit{};         // Reported by /version.
  std::vector<std::string> cors = {"*"};            // Set by --cors.
  std::vector<std::string> host_whitelist = {"*"};  // Set by --host-whitelist.
  std::vector<std::string> command_line;            // Reported by /debug/vars.
};

class HttpFront : public net::Handler {
 public:
  HttpFront(api::Services& services, api::admin::StatusCollector& status, FrontOptions options);
  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override;

 private:
  bool HostAllowed(const net::Stream& stream) const;
  bool NameWouldMislead(const net::Stream& stream) const;
  bool AddCors(Exchange& exchange) const;
  // Serves /metrics, /version, /debug/vars or a health endpoint. Returns false if the path is none
  // of these.
  bool ServeEndpoint(api::Loop& loop, const ExchangePtr& exchange);
  void ServeMetrics(api::Loop& loop, const ExchangePtr& exchange);
  std::string VersionJson() const;
  std::string DebugVarsJson() const;

  api::Services& services_;
  api::admin::StatusCollector& status_;
  const FrontOptions options_;
  HealthMetrics health_metrics_;
  struct Scrapes {
    explicit Scrapes(MetricRegistry& registry);
    Gauge& in_flight;
    Counter& ok;
    Counter& unavailable;
  };
  Scrapes scrapes_;
  // Each unfinished check whose client has gone holds a copy, so the use count is their number.
  const std::shared_ptr<const void> abandoned_checks_ = std::make_shared<int>();
};

}  // namespace mainstay::http
