#include "cmd/proxy/http_handler.h"

#include <chrono>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/error_table.h"
#include "base/common/http_status.h"
#include "base/common/json_writer.h"
#include "base/wire/parse.h"
#include "client/probe.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::proxy {
namespace {

constexpr int kMemberScrapesMax = 16;
constexpr size_t kScrapeBytesMax = 16 << 20;
constexpr std::string_view kMetricsType = "text/plain; version=0.0.4";

}  // namespace

class ProxyHttpHandler::HttpRequest : public net::StreamSink, public net::ResponseSink {
 public:
  HttpRequest(ProxyHttpHandler& pages, net::Stream& stream) : pages_(pages), stream_(&stream) {}
  ~HttpRequest() override { pages_.scrapes_ -= scrape_ != nullptr ? 1 : 0; }

  // ---- StreamSink: the request from the client
  void OnBody(Buffer) override {}
  void OnClosed() override { stream_ = nullptr; }
  void OnEnd() override {
    const std::string& path = stream_->head().path;
    if (path == "/metrics") {
      ScrapeMember();
    } else if (path == "/proxy/metrics") {
      Respond(kHttpOk, pages_.context_.metrics.RenderText(), kMetricsType);
    } else if (path != "/health" && path != "/proxy/health") {
      Respond(kHttpNotFound, "404 page not found\n");
    } else if (stream_->head().method != "GET") {
      Respond(kHttpMethodNotAllowed, "Method Not Allowed\n");
    } else {
      CheckHealth();
    }
  }

  // ---- ResponseSink: the member's response to GET /metrics
  void OnHead(int status, const net::Headers&) override { status_ = status; }
  void OnBody(std::string_view bytes) override {
    if (body_.size() + bytes.size() > kScrapeBytesMax) {
      return Respond(kHttpInternalError, "the member's metrics are too large\n");
    }
    body_ += bytes;
  }
  void OnEnd(const net::Ended& ended) override {
    ended.ok() ? Respond(status_, body_, kMetricsType)
               : Respond(kHttpInternalError,
                         ended.reason +
                             "; check that the member is up, or scrape it directly if it serves "
                             "/metrics only at --listen-client-http-urls\n");
  }

 private:
  void Respond(int status,
               std::string_view body,
               std::string_view type = "text/plain; charset=utf-8") {
    if (net::Stream* const stream = std::exchange(stream_, nullptr)) {
      stream->Respond(status, {{"content-type", type}}, Buffer::Copy(body));
    }
  }

  void ScrapeMember() {
    const std::string endpoint = pages_.context_.upstream.PreferredEndpoint();
    client::Options options;
    options.tls.enabled = pages_.secure_;
    const StatusOr<net::Url> url = net::ParseUrl(client::RouteTo(options, endpoint).url);
    if (!url.ok() || pages_.scrapes_ == kMemberScrapesMax) {
      return Respond(kHttpUnavailable, url.ok() ? "overloaded" : Message(url.status()));
    }
    ++pages_.scrapes_;
    scrape_ = pages_.client_.Start(*url, {.path = "/metrics", .timeout = std::chrono::seconds(10)},
                                   *this);
  }

  void CheckHealth() {
    const auto done = [this](const StatusOr<Buffer>& response) {
      const std::string error(Message(response.status()));
      // Treat an authentication error as healthy, because it proves that the member is working. The
      // health check sends no token, so it gets such an error whenever authentication is on.
      if (response.ok() || absl::IsPermissionDenied(response.status()) ||
          EtcdErrorOf(response.status()) == Error::kUserEmpty) {
        return Respond(kHttpOk, JsonObject().Add("health", "true").Add("reason", "").Finish());
      }
      Respond(
          kHttpUnavailable,
          JsonObject().Add("health", "false").Add("reason", "GET ERROR:" + error).Finish() + "\n");
    };
    etcdserverpb::RangeRequest request;
    request.set_key(pages_.context_.key_prefix + "a");
    request.set_count_only(true);
    probe_ = pages_.context_.upstream.Unary(
        {.path = "/etcdserverpb.KV/Range", .timeout = std::chrono::seconds(1)},
        wire::Serialize(request), done);
  }

  ProxyHttpHandler& pages_;
  net::Stream* stream_;  // Null once the response was sent or the client has gone.
  std::unique_ptr<UpstreamCall> probe_;
  std::unique_ptr<net::Exchange> scrape_;
  int status_ = 0;
  std::string body_;
};

std::unique_ptr<net::StreamSink> ProxyHttpHandler::OnRequest(net::Stream& stream) {
  return std::make_unique<HttpRequest>(*this, stream);
}

}  // namespace mainstay::proxy
