#include "api/http/front.h"

#include <sys/resource.h>

#include <algorithm>
#include <atomic>
#include <utility>

#include "api/admin/cluster_status.h"
#include "api/http/gateway.h"
#include "api/http/gateway_socket.h"
#include "api/http/profiles.h"
#include "api/http/query.h"
#include "api/http/websocket.h"
#include "api/rpc/errors.h"
#include "api/rpc/grpc_handler.h"
#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "member/context/context.h"
#include "net/http/http_text.h"
#include "proto/mainstay/status.pb.h"

namespace mainstay::http {
namespace {

constexpr std::string_view kGatewayPrefix = "/v3/";
constexpr std::string_view kOldPrefix = "/v3beta/";
// Limit on concurrent /metrics requests. They share the worker pool with reads and must not fill
// its queue.
constexpr int kScrapesMax = 128;
// The limit applies to all ports of the process together.
std::atomic<int> g_scrapes = 0;
// Limit on the checks that still wait for the member although their clients have gone. The memory
// budget of a connection ends with the request, so nothing else bounds them.
constexpr int kAbandonedChecksMax = 1024;

bool Contains(const std::vector<std::string>& list, std::string_view value) {
  return std::find(list.begin(), list.end(), value) != list.end();
}

// Returns the host part of an authority such as "host:port", "[::1]:port" or "host".
std::string_view HostOf(std::string_view authority) {
  if (!authority.empty() && authority[0] == '[') {
    const size_t end = authority.find(']');
    return end == std::string_view::npos ? authority : authority.substr(1, end - 1);
  }
  return authority.substr(0, authority.find(':'));
}

// Receives a request for an endpoint that needs no request body, and discards the body.
class EndpointSink : public net::StreamSink {
 public:
  explicit EndpointSink(ExchangePtr exchange) : exchange_(std::move(exchange)) {}
  void OnBody(Buffer) override {}
  void OnEnd() override {}
  void OnClosed() override { exchange_->Detach(); }

 protected:
  const ExchangePtr exchange_;
};

// Returns true if the request is a check that waits for the member, and not only for the process.
bool IsWaitingCheck(const net::RequestHead& head) {
  const bool is_linearizable_health =
      head.path == "/health" && Query(head.query).First("serializable") != "true";
  return head.path == "/can-stop" || head.path.starts_with("/readyz") || is_linearizable_health;
}

// Receives such a request. If its client leaves, the Exchange keeps a copy of `abandoned` for as
// long as the handler keeps the Exchange.
class WaitingCheckSink : public EndpointSink {
 public:
  WaitingCheckSink(ExchangePtr exchange, const std::shared_ptr<const void>& abandoned)
      : EndpointSink(std::move(exchange)), abandoned_(abandoned) {}
  void OnClosed() override {
    if (exchange_->alive()) {
      exchange_->Keep(abandoned_.lock());
    }
    exchange_->Detach();
  }

 private:
  const std::weak_ptr<const void> abandoned_;
};

// Responds with 404, but only after the whole request has arrived. Waiting ensures that a request
// with a malformed body gets an HTTP protocol error instead of the 404.
class NotFoundSink : public EndpointSink {
 public:
  using EndpointSink::EndpointSink;
  void OnEnd() override { exchange_->Text(kHttpNotFound, ErrorText(Error::kPageNotFound)); }
};

// Responds with 200 if the member in the parameter `name`, or else this member, can stop without
// costing the cluster its quorum. Responds with 503 if it cannot, and with 404 for an unknown name.
void ServeCanStop(api::admin::StatusCollector& collector,
                  api::Loop& loop,
                  const ExchangePtr& exchange) {
  member::Server& server = loop.services().server();
  const Query query(exchange->head().query);
  const std::string name =
      query.Has("name") ? query.First("name") : HexId(server.Header().member_id.value());
  const auto status = std::make_shared<ClusterStatusResponse>();
  collector.Collect(status, loop.Await([exchange, name, status](member::Reply&& reply) {
    if (reply.error != Error::kOk) {
      return exchange->Text(kHttpUnavailable, ErrorText(reply.error));
    }
    const auto& members = status->members();
    const auto is_named = [&name](const MemberReport& member) {
      return member.name() == name || HexId(member.id()) == name;
    };
    if (std::ranges::count_if(members, is_named) != 1) {
      return exchange->Text(kHttpNotFound, "no single member has this name or ID");
    }
    const MemberReport& member = *std::ranges::find_if(members, is_named);
    exchange->Text(member.can_stop() ? kHttpOk : kHttpUnavailable, member.can_stop_reason());
  }));
}

std::string RefusedHostText(std::string_view host) {
  return "mainstay does not allow the host \"" + std::string(host) +
         "\" of this request.\n\n"
         "Either use TLS, where every host is allowed, or add the name to --host-whitelist, for "
         "example --host-whitelist=" +
         std::string(host) +
         ".\n\n"
         "The check keeps web pages from reaching this server by DNS rebinding (CVE-2018-5702).";
}

}  // namespace

HttpFront::HttpFront(api::Services& services,
                     api::admin::StatusCollector& status,
                     FrontOptions options)
    : services_(services),
      status_(status),
      options_(std::move(options)),
      health_metrics_(services.metric_registry()),
      scrapes_(services.metric_registry()) {}

namespace {

Counter& ScrapesWith(MetricRegistry& registry, std::string code) {
  return registry.AddCounter("promhttp_metric_handler_requests_total",
                             "Total number of scrapes by HTTP status code.",
                             {{"code", std::move(code)}});
}

}  // namespace

HttpFront::Scrapes::Scrapes(MetricRegistry& r)
    : in_flight(r.AddGauge("promhttp_metric_handler_requests_in_flight",
                           "Current number of scrapes being served.")),
      ok(ScrapesWith(r, "200")),
      unavailable(ScrapesWith(r, "503")) {
  ScrapesWith(r, "500");
}

bool HttpFront::HostAllowed(const net::Stream& stream) const {
  if (stream.peer().tls || options_.host_whitelist.empty() ||
      Contains(options_.host_whitelist, "*")) {
    return true;
  }
  return Contains(options_.host_whitelist, HostOf(stream.head().authority));
}

// Returns true if a gateway request must be rejected because of its client certificate. That is the
// case if authentication by certificate is enabled and the certificate has a common name. The
// client would expect to be logged in under that name, but the gateway ignores certificates. etcd
// rejects such requests too.
bool HttpFront::NameWouldMislead(const net::Stream& stream) const {
  const std::string& path = stream.head().path;
  return services_.options().client_certificates && options_.gateway &&
         !stream.peer().common_name.empty() && services_.server().authorizer().enabled() &&
         (path.starts_with(kGatewayPrefix) || path.starts_with(kOldPrefix));
}

// Adds the CORS header fields if the origin is allowed. For a preflight (OPTIONS) request, also
// sends the response and returns true.
bool HttpFront::AddCors(Exchange& exchange) const {
  const std::string_view origin = exchange.head().headers.Get("origin");
  const bool any = options_.cors.empty() || Contains(options_.cors, "*");
  if (any || Contains(options_.cors, origin)) {
    exchange.AddField("access-control-allow-methods", "POST, GET, OPTIONS, PUT, DELETE");
    exchange.AddField("access-control-allow-origin", any ? "*" : std::string(origin));
    exchange.AddField("access-control-allow-headers", "accept, content-type, authorization");
  }
  if (exchange.head().method == "OPTIONS") {
    exchange.Respond(kHttpOk, {}, "");
    return true;
  }
  return false;
}

std::unique_ptr<net::StreamSink> HttpFront::OnRequest(net::Stream& stream) {
  auto exchange = std::make_shared<Exchange>(stream);
  api::Loop& loop = api::NetLoop::Of(stream.loop());
  if (!options_.metrics_only) {
    if (!HostAllowed(stream)) {
      exchange->Text(kHttpMisdirected, RefusedHostText(HostOf(stream.head().authority)));
      return std::make_unique<EndpointSink>(exchange);
    }
    if (NameWouldMislead(stream)) {
      exchange->Text(kHttpBadRequest, ErrorText(Error::kCommonNameAtGateway));
      return std::make_unique<EndpointSink>(exchange);
    }
    if (AddCors(*exchange)) {
      return std::make_unique<EndpointSink>(exchange);
    }
    std::string path = stream.head().path;
    if (options_.profiles && path.starts_with(kProfilesPath)) {
      return ServeProfile(loop, exchange);
    }
    if (path.starts_with(kOldPrefix)) {
      path = std::string(kGatewayPrefix) + path.substr(kOldPrefix.size());
    }
    if (options_.gateway && path.starts_with(kGatewayPrefix)) {
      if (WantsWebSocket(stream.head())) {
        return StartGatewaySocket(services_, loop, stream, path);
      }
      return StartGateway(services_, loop, exchange, path);
    }
  }
  const bool waits = IsWaitingCheck(stream.head());
  if (waits && abandoned_checks_.use_count() > kAbandonedChecksMax) {
    exchange->Text(kHttpUnavailable, ErrorText(Error::kTooManyRequests));
  } else if (!ServeEndpoint(loop, exchange)) {
    return std::make_unique<NotFoundSink>(exchange);
  } else if (waits) {
    return std::make_unique<WaitingCheckSink>(exchange, abandoned_checks_);
  }
  return std::make_unique<EndpointSink>(exchange);
}

bool HttpFront::ServeEndpoint(api::Loop& loop, const ExchangePtr& exchange) {
  const std::string& path = exchange->head().path;
  if (path == "/metrics") {
    ServeMetrics(loop, exchange);
    return true;
  }
  if (ServeHealth(loop, health_metrics_, exchange)) {
    return true;
  }
  if (path == "/can-stop") {
    if (exchange->RequireGet()) {
      ServeCanStop(status_, loop, exchange);
    }
    return true;
  }
  if (options_.metrics_only) {
    return false;
  }
  if (path == "/version") {
    if (exchange->RequireGet()) {
      exchange->Respond(kHttpOk, {{"content-type", kJson}}, VersionJson());
    }
    return true;
  }
  if (path == "/debug/vars") {
    if (exchange->RequireGet()) {
      exchange->Respond(kHttpOk, {{"content-type", "application/json; charset=utf-8"}},
                        DebugVarsJson());
    }
    return true;
  }
  return false;
}

void HttpFront::ServeMetrics(api::Loop& loop, const ExchangePtr& exchange) {
  // Render the metrics on the worker pool, because several hundred kilobytes of text would stall
  // the event loop.
  auto text = std::make_shared<std::string>();
  scrapes_.in_flight.Add(1);
  const bool gzip = net::AcceptsGzip(exchange->head().headers.Get("accept-encoding"));
  const auto render = [text, gzip, &registry = services_.metric_registry()] {
    *text = gzip ? net::GzipCompress(registry.RenderText()) : registry.RenderText();
  };
  const auto respond = [this, text, gzip, exchange] {
    --g_scrapes;
    scrapes_.in_flight.Add(-1);
    scrapes_.ok.Add();
    if (gzip) {
      exchange->AddField("content-encoding", "gzip");
    }
    exchange->Respond(kHttpOk, {{"content-type", "text/plain; version=0.0.4; charset=utf-8"}},
                      *text);
  };
  if (services_.server().context().shared.health.Stalled(member::Stage::kWatches)) {
    // Hung reads may occupy the whole pool, and the metrics must report just that.
    ++g_scrapes;
    render();
    return respond();
  }
  const bool taken = ++g_scrapes <= kScrapesMax && loop.RunInPool(render, respond);
  if (!taken) {
    --g_scrapes;
    scrapes_.in_flight.Add(-1);
    scrapes_.unavailable.Add();
    exchange->Text(kHttpUnavailable, "overloaded");
  }
}

std::string HttpFront::VersionJson() const {
  const member::MemberStatus status = services_.server().GetStatus();
  return JsonObject()
      .Add("etcdserver", status.version)
      .Add("etcdcluster", status.cluster_version.empty() ? "not_decided" : status.cluster_version)
      .Add("storage", status.storage_version.empty() ? "unknown" : status.storage_version)
      .Add("mainstay", options_.mainstay_version)
      .Add("commit", options_.commit)
      .Finish();
}

std::string HttpFront::DebugVarsJson() const {
  const member::MemberStatus status = services_.server().GetStatus();
  const member::HealthInfo health = services_.server().GetHealth();
  const ResponseHeader header = services_.server().Header();
  rlimit files{};
  getrlimit(RLIMIT_NOFILE, &files);
  JsonWriter json = JsonObject();
  json.Add("cmdline", options_.command_line).Add("file_descriptor_limit", files.rlim_cur);
  json.Key("memstats").BeginObject().End();
  json.Key("raft.status")
      .BeginObject()
      .Add("id", HexId(header.member_id.value()))
      .Add("term", status.raft_term)
      .Add("commit", status.raft_index)
      .Add("lead", HexId(status.leader.value()))
      .Add("raftState", health.is_leader ? "StateLeader" : "StateFollower")
      .Add("applied", status.raft_applied_index);
  return json.Finish();
}

}  // namespace mainstay::http
