#include "cmd/proxy/commands.h"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <future>
#include <memory>
#include <span>
#include <utility>

#include "fmt/format.h"

#include "base/common/log.h"
#include "base/common/text.h"
#include "base/env/name_service.h"
#include "base/env/systemd.h"
#include "cmd/cli/discovery.h"
#include "net/client/client.h"

namespace mainstay::proxy {
namespace {

constexpr cli::FlagSpec kCommonFlags[] = {
    {.name = "listen-addr", .initial = "127.0.0.1:23790", .usage = "address for clients"},
    {.name = "endpoints",
     .type = cli::FlagType::kStrings,
     .initial = "127.0.0.1:2379",
     .usage = "members to connect to"},
    {.name = "discovery-srv", .usage = "domain whose SRV records name the members"},
    {.name = "discovery-srv-name", .usage = "suffix of the service in those records"},
    {.name = "insecure-discovery",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "accept discovered members without a certificate for the domain"},
};

constexpr cli::FlagSpec kGatewayFlags[] = {
    {.name = "trusted-ca-file", .usage = "authorities that sign discovered members"},
    {.name = "retry-delay",
     .type = cli::FlagType::kDuration,
     .initial = "1m0s",
     .usage = "how long a member that failed is avoided"},
};

constexpr cli::FlagSpec kGrpcProxyFlags[] = {
    {.name = "metrics-addr", .usage = "additional URL for metrics and health"},
    {.name = "endpoints-auto-sync-interval",
     .type = cli::FlagType::kDuration,
     .initial = "0s",
     .usage = "how often the endpoints are taken from the member list"},
    {.name = "dial-keepalive-time",
     .type = cli::FlagType::kDuration,
     .initial = "0s",
     .usage = "interval of pings to members"},
    {.name = "dial-keepalive-timeout",
     .type = cli::FlagType::kDuration,
     .initial = "20s",
     .usage = "how long a member may take to answer a ping"},
    {.name = "permit-without-stream",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "ping members also when no call is open"},
    {.name = "advertise-client-url",
     .initial = "127.0.0.1:23790",
     .usage = "this proxy in the member list; empty lists the real members"},
    {.name = "resolver-prefix", .usage = "key prefix under which the proxies register"},
    {.name = "resolver-ttl",
     .type = cli::FlagType::kInt,
     .initial = "0",
     .usage = "seconds that a registration outlives its proxy"},
    {.name = "namespace", .usage = "prefix of all keys of this proxy's clients"},
    {.name = "enable-pprof",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "has no effect"},
    {.name = "data-dir", .initial = "default.proxy", .usage = "where --auto-tls keeps its files"},
    {.name = "max-send-bytes",
     .type = cli::FlagType::kInt,
     .initial = "2097152",
     .usage = "largest message to a member"},
    {.name = "max-recv-bytes",
     .type = cli::FlagType::kInt,
     .initial = "2147483647",
     .usage = "largest message from a member"},
    {.name = "grpc-keepalive-min-time",
     .type = cli::FlagType::kDuration,
     .initial = "5s",
     .usage = "shortest interval of a client's pings"},
    {.name = "grpc-keepalive-interval",
     .type = cli::FlagType::kDuration,
     .initial = "2h0m0s",
     .usage = "interval of pings to clients"},
    {.name = "grpc-keepalive-timeout",
     .type = cli::FlagType::kDuration,
     .initial = "20s",
     .usage = "how long a client may take to answer a ping"},
    {.name = "cert", .usage = "certificate shown to members, without a common name"},
    {.name = "key", .usage = "key of --cert"},
    {.name = "cacert", .usage = "authorities that sign members"},
    {.name = "insecure-skip-tls-verify",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "accept any certificate of a member"},
    {.name = "cert-file", .usage = "certificate shown to clients"},
    {.name = "key-file", .usage = "key of --cert-file"},
    {.name = "trusted-ca-file", .usage = "authorities that must have signed each client"},
    {.name = "listen-cipher-suites",
     .type = cli::FlagType::kStrings,
     .usage = "TLS 1.2 cipher suites for clients"},
    {.name = "auto-tls",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "show clients a self-signed certificate"},
    {.name = "client-crl-file", .usage = "list of revoked client certificates"},
    {.name = "self-signed-cert-validity",
     .type = cli::FlagType::kUint,
     .initial = "1",
     .usage = "years for which --auto-tls signs"},
    {.name = "tls-min-version", .initial = "TLS1.2", .usage = "TLS1.2 or TLS1.3"},
    {.name = "tls-max-version", .usage = "TLS1.2 or TLS1.3"},
    {.name = "experimental-serializable-ordering",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "never answer with a lower revision than before"},
    {.name = "experimental-leasing-prefix", .usage = "is not supported"},
    {.name = "experimental-enable-grpc-logging",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "log every call, without its messages"},
    {.name = "debug",
     .type = cli::FlagType::kBool,
     .initial = "false",
     .usage = "log at the debug level"},
    {.name = "max-concurrent-streams",
     .type = cli::FlagType::kUint,
     .initial = "4294967295",
     .usage = "calls that one connection may have open"},
};

// Finds out whether a server completes a TLS handshake.
class HandshakeProbe : public net::ResponseSink {
 public:
  Status Run(const net::Url& url, net::TlsDialer& tls) {
    MS_RETURN_IF_ERROR(loop_.Start());
    std::future<Status> result = result_.get_future();
    loop_.Post([&] {
      client_ = std::make_unique<net::Client>(loop_, net::ClientOptions{.tls = &tls});
      exchange_ =
          client_->Start(url, {.path = "/version", .timeout = std::chrono::seconds(10)}, *this);
    });
    return result.get();
  }

 private:
  void OnHead(int, const net::Headers&) override {}
  void OnBody(std::string_view) override {}
  // The server may drop us after the handshake, since we show no certificate.
  void OnEnd(const net::Ended& ended) override {
    loop_.Post([this, ended] {
      exchange_.reset();
      client_.reset();
      result_.set_value(ended.never_sent() || ended.kind == net::Ended::Kind::kTimeout
                            ? Unavailable(ended.reason)
                            : absl::OkStatus());
    });
  }

  std::promise<Status> result_;
  std::unique_ptr<net::Client> client_;
  std::unique_ptr<net::Exchange> exchange_;
  net::Loop loop_{"probe", SystemClock()};
};

// DNS proves nothing, so a discovered member must have a certificate for the domain.
Status ValidateDiscovered(const std::string& endpoint,
                          const std::string& domain,
                          const std::string& ca_file) {
  MS_ASSIGN_OR_RETURN(const net::Url url, net::ParseUrl(endpoint));
  if (!url.tls) {
    return InvalidArgument(fmt::format("\"{}\" is insecure", endpoint));
  }
  MS_ASSIGN_OR_RETURN(const auto tls,
                      net::NewTlsDialer({.ca_file = ca_file, .server_name = domain}));
  return HandshakeProbe().Run(url, *tls);
}

StatusOr<std::vector<std::string>> FindEndpoints(const cli::FlagSet& flags) {
  std::vector<std::string> endpoints;
  if (const std::string& domain = flags.String("discovery-srv"); !domain.empty()) {
    MS_ASSIGN_OR_RETURN(
        endpoints,
        cli::DiscoverEndpoints(SystemNames(), domain, flags.String("discovery-srv-name"), true));
    MS_LOG(kInfo, "discovered cluster from SRV")
        .Str("srv-server", domain)
        .Str("endpoints", Join(endpoints, ","));
    const std::string& ca_file = flags.String(flags.Has("cacert") ? "cacert" : "trusted-ca-file");
    std::erase_if(endpoints, [&](const std::string& endpoint) {
      const Status status = flags.Bool("insecure-discovery")
                                ? absl::OkStatus()
                                : ValidateDiscovered(endpoint, domain, ca_file);
      if (!status.ok()) {
        MS_LOG(kWarn, "failed to validate discovered endpoints")
            .Str("endpoints", endpoint)
            .Error(Message(status));
      }
      return !status.ok();
    });
  }
  if (endpoints.empty()) {
    endpoints = flags.Strings("endpoints");
  }
  if (endpoints.empty()) {
    return InvalidArgument("no endpoints found");
  }
  return endpoints;
}

void ServeUntilSignal() {
  NotifySystemd();
  while (true) {
    ::pause();
  }
}

using ProxyMain = Status (*)(const ProxySetup&);

Status StartProxy(ProxyMain run, const cli::FlagSet& flags) {
  // Process 1 of a container gets only the signals that it handles.
  for (const int number : {SIGTERM, SIGINT}) {
    std::signal(number, [](int) { std::_Exit(0); });
  }
  std::signal(SIGPIPE, SIG_IGN);
  rlimit files{};
  MS_CHECK(::getrlimit(RLIMIT_NOFILE, &files) == 0);
  files.rlim_cur = std::min<rlim_t>(files.rlim_max, 1 << 17);
  if (::setrlimit(RLIMIT_NOFILE, &files) != 0) {
    return ErrnoStatus("setrlimit", errno);
  }
  MS_ASSIGN_OR_RETURN(std::vector<std::string> endpoints, FindEndpoints(flags));
  return run({flags, std::move(endpoints), files.rlim_cur - files.rlim_cur / 8, ServeUntilSignal});
}

cli::Command ProxyCommand(const char* name,
                          const char* summary,
                          std::span<const cli::FlagSpec> own,
                          ProxyMain run) {
  cli::Command start{.name = "start", .summary = summary, .flags = {own.begin(), own.end()}};
  start.flags.insert(start.flags.end(), std::begin(kCommonFlags), std::end(kCommonFlags));
  start.run = [run](cli::Invocation& in) {
    return cli::Fail(cli::kExitError, Message(StartProxy(run, in.flags)));
  };
  return {.name = name, .arguments = "<subcommand>", .summary = summary, .subcommands = {start}};
}

}  // namespace

cli::Command ProxyRoot() {
  return {.name = "mainstay",
          .summary = "Proxies in front of a Mainstay or etcd cluster",
          .subcommands = {
              ProxyCommand("gateway", "Forwards TCP connections to the members", kGatewayFlags,
                           RunTcpGateway),
              ProxyCommand("grpc-proxy", "Forwards gRPC calls, sharing watches and caching reads",
                           kGrpcProxyFlags, RunGrpcProxy)}};
}

}  // namespace mainstay::proxy
