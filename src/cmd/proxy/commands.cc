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
#include "base/common/log_limit.h"
#include "base/common/text.h"
#include "base/env/name_service.h"
#include "base/env/systemd.h"
#include "cmd/cli/discovery.h"
#include "cmd/cli/standard_commands.h"
#include "net/client/client.h"

namespace mainstay::proxy {
namespace {

constexpr cmd::FlagSpec kCommonFlags[] = {
    {.name = "listen-addr",
     .default_value = "127.0.0.1:23790",
     .usage = "address (host:port) on which to accept client connections"},
    {.name = "endpoints",
     .type = cmd::FlagType::kStrings,
     .default_value = "127.0.0.1:2379",
     .usage = "comma-separated client endpoints of the cluster's members; ignored if "
              "--discovery-srv finds a usable member"},
    {.name = "discovery-srv",
     .usage = "DNS domain whose SRV records list the members' client endpoints"},
    {.name = "discovery-srv-name",
     .usage = "suffix of the SRV service name, to select one of several clusters in the "
              "--discovery-srv domain"},
    {.name = "insecure-discovery",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "use members from SRV records even if they have no valid TLS certificate for the "
              "--discovery-srv domain"},
};

constexpr cmd::FlagSpec kGatewayFlags[] = {
    {.name = "trusted-ca-file",
     .usage = "CA file for verifying the members that --discovery-srv finds; client traffic "
              "passes through the gateway without being decrypted"},
    {.name = "retry-delay",
     .type = cmd::FlagType::kDuration,
     .default_value = "1m0s",
     .usage = "how long to avoid a member after a connection to it has failed; the member is "
              "still tried if no other member is reachable"},
};

constexpr cmd::FlagSpec kGrpcProxyFlags[] = {
    {.name = "metrics-addr",
     .usage = "additional URL on which to serve only the metrics and health endpoints"},
    {.name = "endpoints-auto-sync-interval",
     .type = cmd::FlagType::kDuration,
     .default_value = "0s",
     .usage = "how often to replace the endpoints with the client URLs of the cluster's voting "
              "members; 0 disables this"},
    {.name = "dial-keepalive-time",
     .type = cmd::FlagType::kDuration,
     .default_value = "0s",
     .usage = "how long a connection to a member may be idle before the proxy pings it; 0 "
              "disables pings; values below 10s are raised to 10s"},
    {.name = "dial-keepalive-timeout",
     .type = cmd::FlagType::kDuration,
     .default_value = "20s",
     .usage = "how long to wait for a member's response to a ping before closing the connection"},
    {.name = "permit-without-stream",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "ping members even on connections that have no open calls"},
    {.name = "advertise-client-url",
     .default_value = "127.0.0.1:23790",
     .usage = "address under which this proxy appears in member lists; if empty, clients see "
              "the cluster's real members instead"},
    {.name = "resolver-prefix",
     .usage = "key prefix under which this proxy registers itself; member lists then show all "
              "proxies with the same prefix; requires --resolver-ttl"},
    {.name = "resolver-ttl",
     .type = cmd::FlagType::kInt,
     .default_value = "0",
     .usage = "TTL in seconds of the lease on this proxy's registration; requires "
              "--resolver-prefix"},
    {.name = "namespace",
     .usage = "prefix to add to the keys in KV and Watch requests and to remove from responses"},
    {.name = "enable-pprof",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "accepted for compatibility with etcd, but has no effect"},
    {.name = "data-dir",
     .default_value = "default.proxy",
     .usage = "directory in which --auto-tls stores its certificate and key"},
    {.name = "max-send-bytes",
     .type = cmd::FlagType::kInt,
     .default_value = "2097152",
     .usage = "maximum size in bytes of a request that the proxy sends to a member"},
    {.name = "max-recv-bytes",
     .type = cmd::FlagType::kInt,
     .default_value = "2147483647",
     .usage = "maximum size in bytes of a response that the proxy accepts from a member"},
    {.name = "grpc-keepalive-min-time",
     .type = cmd::FlagType::kDuration,
     .default_value = "5s",
     .usage = "minimum interval between a client's pings; a client that pings more often is "
              "disconnected"},
    {.name = "grpc-keepalive-interval",
     .type = cmd::FlagType::kDuration,
     .default_value = "2h0m0s",
     .usage = "how long a client connection may be idle before the proxy pings it; 0 disables "
              "pings"},
    {.name = "grpc-keepalive-timeout",
     .type = cmd::FlagType::kDuration,
     .default_value = "20s",
     .usage = "how long to wait for a client's response to a ping before closing the connection"},
    {.name = "cert",
     .usage = "client certificate file that the proxy presents to members; it must have no "
              "common name, because members would treat that name as the user of every client"},
    {.name = "key", .usage = "private key file for --cert"},
    {.name = "cacert", .usage = "CA file for verifying the members' certificates"},
    {.name = "insecure-skip-tls-verify",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "connect to members over TLS without verifying their certificates; insecure"},
    {.name = "cert-file", .usage = "server certificate file that the proxy presents to clients"},
    {.name = "key-file", .usage = "private key file for --cert-file"},
    {.name = "trusted-ca-file",
     .usage = "CA file for verifying client certificates; if set, every client must present one"},
    {.name = "listen-cipher-suites",
     .type = cmd::FlagType::kStrings,
     .usage = "comma-separated TLS 1.2 cipher suites to allow for clients, by their Go names"},
    {.name = "auto-tls",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "serve clients over TLS with a generated, self-signed certificate; ignored if "
              "--cert-file is set"},
    {.name = "client-crl-file",
     .usage = "certificate revocation list for client certificates; requires --trusted-ca-file"},
    {.name = "self-signed-cert-validity",
     .type = cmd::FlagType::kUint,
     .default_value = "1",
     .usage = "validity period in years of the certificate that --auto-tls generates"},
    {.name = "tls-min-version",
     .default_value = "TLS1.2",
     .usage = "lowest TLS version to accept from clients: TLS1.2 or TLS1.3"},
    {.name = "tls-max-version",
     .usage = "highest TLS version to accept from clients: TLS1.2 or TLS1.3; empty means TLS1.3"},
    {.name = "experimental-serializable-ordering",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "never serve a serializable read at a lower revision than an earlier response; a "
              "stale read is repeated as a linearizable read"},
    {.name = "experimental-leasing-prefix",
     .usage = "not supported; the proxy fails to start if this flag is set"},
    {.name = "experimental-enable-grpc-logging",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "log the method, client address, status code and duration of every call"},
    {.name = "debug",
     .type = cmd::FlagType::kBool,
     .default_value = "false",
     .usage = "enable debug logging"},
    {.name = "memory-limit-bytes",
     .type = cmd::FlagType::kUint,
     .default_value = "0",
     .usage = "memory from which budgets are derived (0 means the limit of the cgroup or host)"},
    {.name = "max-concurrent-streams",
     .type = cmd::FlagType::kUint,
     .default_value = "4294967295",
     .usage = "maximum number of concurrent gRPC calls on each client connection"},
};

// Checks whether a TLS handshake with a server succeeds.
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
  // Reports success if the TLS handshake completed and the request did not time out. Other errors
  // after the handshake are ignored, because the server's certificate has already been verified.
  // Such errors are expected if the server requires a client certificate, which this probe lacks.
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

// Verifies an endpoint from an SRV record. DNS responses can be forged, so the member must present
// a certificate for `domain`.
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

StatusOr<std::vector<std::string>> FindEndpoints(const cmd::FlagSet& flags) {
  std::vector<std::string> endpoints;
  if (const std::string& domain = flags.String("discovery-srv"); !domain.empty()) {
    MS_ASSIGN_OR_RETURN(
        endpoints,
        cmd::DiscoverEndpoints(SystemNames(), domain, flags.String("discovery-srv-name"), true));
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

Status StartProxy(ProxyMain run, const cmd::FlagSet& flags) {
  // Exit on SIGTERM and SIGINT. This needs explicit handlers, because the proxy may run as PID 1 in
  // a container, and PID 1 ignores signals that have no handler.
  for (const int number : {SIGTERM, SIGINT}) {
    std::signal(number, [](int) { std::_Exit(0); });
  }
  std::signal(SIGPIPE, SIG_IGN);
  LimitRepeatedLogLines();
  rlimit files{};
  MS_CHECK(::getrlimit(RLIMIT_NOFILE, &files) == 0);
  files.rlim_cur = std::min<rlim_t>(files.rlim_max, 1 << 17);
  if (::setrlimit(RLIMIT_NOFILE, &files) != 0) {
    return ErrnoStatus("setrlimit", errno);
  }
  MS_ASSIGN_OR_RETURN(std::vector<std::string> endpoints, FindEndpoints(flags));
  return run({flags, std::move(endpoints), files.rlim_cur - files.rlim_cur / 8, ServeUntilSignal});
}

cmd::Command ProxyCommand(const char* name,
                          const char* summary,
                          std::span<const cmd::FlagSpec> own,
                          ProxyMain run) {
  cmd::Command start{.name = "start", .summary = summary, .flags = {own.begin(), own.end()}};
  start.flags.insert(start.flags.end(), std::begin(kCommonFlags), std::end(kCommonFlags));
  start.run = [run](cmd::Invocation& in) {
    return cmd::Fail(cmd::kExitError, Message(StartProxy(run, in.flags)));
  };
  return {.name = name, .arguments = "<subcommand>", .summary = summary, .subcommands = {start}};
}

}  // namespace

cmd::Command ProxyRoot() {
  cmd::Command version = cmd::VersionCommand();
  version.hidden = true;  // It serves --version.
  return {.name = "mainstay",
          .summary = "Proxies in front of a Mainstay or etcd cluster",
          .examples =
              "  mainstay gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379\n"
              "  mainstay grpc-proxy start --endpoints 10.0.0.1:2379\n",
          .subcommands = {
              ProxyCommand("gateway", "Forwards TCP connections to the members", kGatewayFlags,
                           RunTcpGateway),
              ProxyCommand("grpc-proxy", "Forwards gRPC calls, sharing watches and caching reads",
                           kGrpcProxyFlags, RunGrpcProxy),
              version}};
}

}  // namespace mainstay::proxy
