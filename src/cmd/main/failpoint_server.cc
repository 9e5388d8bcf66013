#include "cmd/main/failpoint_server.h"

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

#include "fmt/format.h"

#include "api/http/exchange.h"
#include "base/common/failpoint.h"
#include "base/common/fault_injection.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/common/variables.h"
#include "net/server/server.h"

namespace mainstay::cmd::main {
namespace {

// Enables each failpoint of a list of the form NAME=TERMS;NAME=TERMS. If `ignore_unknown` is set,
// an unknown name is only logged.
Status EnableFailpoints(std::string_view list, bool ignore_unknown) {
  for (const std::string& item : Split(list, ';')) {
    if (item.empty()) {
      continue;
    }
    const std::vector<std::string> parts = Split(item, '=');
    if (parts.size() != 2) {
      return InvalidArgument(fmt::format("bad failpoint \"{}\"", item));
    }
    const Status enabled = failpoint::Enable(parts[0], parts[1]);
    if (ignore_unknown && absl::IsNotFound(enabled)) {
      MS_LOG(kWarn, "ignoring an unknown failpoint").Str("name", parts[0]);
    } else {
      MS_RETURN_IF_ERROR(enabled);
    }
  }
  return absl::OkStatus();
}

// Receives one request of gofail's HTTP protocol and responds to it.
class FailpointRequest : public net::StreamSink {
 public:
  explicit FailpointRequest(net::Stream& stream) : exchange_(stream) {}

  void OnBody(Buffer data) override { body_ += data.view(); }
  size_t held_bytes() const override { return body_.size(); }
  void OnClosed() override { exchange_.Detach(); }

  void OnEnd() override {
    // The client must get its response even if the new setting crashes the process at once. The
    // loop writes the response at the end of this iteration, and the timer fires in a later one.
    exchange_.stream().loop().After(std::chrono::milliseconds(1),
                                    [delay = failpoint::DelayPanics()] {});
    const std::string method = exchange_.head().method;
    const std::string& path = exchange_.head().path;
    const std::string name = path.starts_with('/') ? path.substr(1) : path;
    if (method == "GET") {
      name.empty() ? List() : Get(name);
    } else if (method == "PUT") {
      RespondToChange("fail to set failpoint: ",
                      name == "failpoints" ? EnableFailpoints(body_, /*ignore_unknown=*/false)
                                           : failpoint::Enable(name, body_));
    } else if (method == "DELETE") {
      RespondToChange("failed to delete failpoint ", failpoint::Disable(name));
    } else {
      exchange_.AddField("allow", "DELETE, GET, PUT");
      exchange_.Text(kHttpMethodNotAllowed, "Method not allowed");
    }
  }

 private:
  void List() {
    std::vector<std::string> lines = failpoint::Names();
    for (std::string& line : lines) {
      line += "=" + failpoint::GetSetting(line).value_or(failpoint::Setting()).terms;
    }
    exchange_.Text(kHttpOk, Join(lines, "\n"));
  }

  // Responds to GET /NAME and GET /NAME/count.
  void Get(std::string_view name) {
    constexpr std::string_view kCount = "/count";
    const bool wants_count = name.ends_with(kCount);
    name.remove_suffix(wants_count ? kCount.size() : 0);
    const StatusOr<failpoint::Setting> setting = failpoint::GetSetting(name);
    if (!setting.ok()) {
      // gofail reports a request for the count of a disabled failpoint as a server error.
      const bool is_server_error = wants_count && !absl::IsNotFound(setting.status());
      exchange_.Text(is_server_error ? kHttpInternalError : kHttpNotFound,
                     fmt::format("failed to GET: {}", Message(setting.status())));
    } else if (wants_count) {
      exchange_.Respond(kHttpOk, {}, std::to_string(setting->count));  // gofail adds no newline.
    } else {
      exchange_.Text(kHttpOk, setting->terms);
    }
  }

  void RespondToChange(std::string_view error_prefix, const Status& status) {
    if (status.ok()) {
      exchange_.Respond(kHttpNoContent, {}, "");
    } else {
      exchange_.Text(kHttpBadRequest, fmt::format("{}{}", error_prefix, Message(status)));
    }
  }

  http::Exchange exchange_;
  std::string body_;
};

class FailpointHandler : public net::Handler {
 public:
  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override {
    return std::make_unique<FailpointRequest>(stream);
  }
};

}  // namespace

StatusOr<std::shared_ptr<net::Server>> StartFailpoints() {
  const std::string fault = EnvironmentValue("PLANTED_FAULT");
  if (!fault.empty() && !Plant(fault)) {
    return InvalidArgument(
        fmt::format("PLANTED_FAULT names the unknown fault '{}'; `mainstay_sim --list-planted` "
                    "lists the faults",
                    fault));
  }
  // Ignore unknown names, as gofail does. A test for etcd may name a failpoint that Mainstay lacks.
  MS_RETURN_IF_ERROR(
      EnableFailpoints(EnvironmentValue("GOFAIL_FAILPOINTS"), /*ignore_unknown=*/true));
  const std::string address = EnvironmentValue("GOFAIL_HTTP");
  if (address.empty()) {
    return std::shared_ptr<net::Server>();
  }
  static FailpointHandler handler;
  auto server = std::make_shared<net::Server>(
      net::ServerOptions{.loops = 1, .name = "failpoints", .loop_name = "failpoints"},
      SystemClock());
  MS_RETURN_IF_ERROR(server->Listen(
      {.address = address, .protocols = net::Protocols::kHttpOnly, .http = &handler}));
  MS_RETURN_IF_ERROR(server->Start());
  server->Accept();
  return server;
}

}  // namespace mainstay::cmd::main
