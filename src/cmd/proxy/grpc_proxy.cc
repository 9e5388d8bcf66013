// Implements `grpc-proxy start`: validates the flags, creates the proxy's components, and routes
// each gRPC call to one of them.
#include <algorithm>
#include <climits>
#include <future>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "fmt/format.h"

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "base/env/file_system.h"
#include "base/wire/schema.h"
#include "base/x509/files.h"
#include "base/x509/names.h"
#include "cmd/proxy/commands.h"
#include "cmd/proxy/directory.h"
#include "cmd/proxy/http_handler.h"
#include "cmd/proxy/served_call.h"
#include "mainstay/client.h"
#include "net/server/server.h"
#include "net/tls/tls_monitor.h"

namespace mainstay::proxy {
namespace {

class ProxyRouter : public net::GrpcRouter {
 public:
  // Creates the router, which passes each gRPC call to the service for its method. MemberList calls
  // go to `directory`, which lists the proxies instead of the members so that clients keep using a
  // proxy. If `directory` is null, MemberList calls are forwarded to a member.
  ProxyRouter(const ProxyContext& context, ProxyService* directory, bool ordered)
      : context_(context),
        directory_(directory),
        relay_(NewRelayService(context, ordered)),
        watch_(NewWatchService(context)),
        keep_alive_(NewKeepAliveService()) {}

  bool HasService(std::string_view name) const override { return FindService(name) != nullptr; }

  std::unique_ptr<net::GrpcSink> OnCall(net::GrpcCall& call) override {
    const std::string_view path = call.path();
    const size_t slash = path.rfind('/');
    const auto* const service =
        path.starts_with('/') ? FindService(path.substr(1, slash - 1)) : nullptr;
    const std::string name(path.substr(slash + 1));
    if (service == nullptr || slash == 0 || service->FindMethodByName(name) == nullptr) {
      return nullptr;
    }
    const std::string token(
        call.Metadata(call.metadata().Has("token") ? "token" : "authorization"));
    // Reject a token with non-printable characters, because gRPC C++ aborts the process on such
    // metadata.
    if (std::any_of(token.begin(), token.end(), [](char c) { return c < ' ' || c > '~'; })) {
      call.Finish(net::GrpcCode::kUnauthenticated, ErrorText(Error::kInvalidAuthToken));
      return nullptr;
    }
    // The proxy itself reopens watches. All other errors reach the client.
    const bool retries = name == "Watch" || !call.Metadata("client-api-version").empty();
    const IncomingCall incoming{context_,
                                call,
                                *service->FindMethodByName(name),
                                {token, call.Metadata("hasleader") == "true", retries}};
    if (incoming.method.client_streaming()) {
      return (name == "Watch" ? watch_ : keep_alive_)->Serve(incoming);
    }
    return (name == "MemberList" && directory_ != nullptr ? *directory_ : *relay_).Serve(incoming);
  }

 private:
  static const google::protobuf::ServiceDescriptor* FindService(std::string_view name) {
    return name.size() > wire::kSymbolBytesMax || name.starts_with("grpc.reflection.") ||
                   name.starts_with("grpc.health.")
               ? nullptr
               : google::protobuf::DescriptorPool::generated_pool()->FindServiceByName(
                     std::string(name));
  }

  const ProxyContext& context_;
  ProxyService* const directory_;
  const std::unique_ptr<ProxyService> relay_, watch_, keep_alive_;
};

Status CheckProxyFlags(const cmd::FlagSet& flags) {
  const bool registers = !flags.String("resolver-prefix").empty();
  if (registers != (flags.Int("resolver-ttl") > 0)) {
    return InvalidArgument(registers
                               ? fmt::format("invalid resolver-ttl {}", flags.Int("resolver-ttl"))
                               : R"(invalid resolver-prefix "")");
  }
  if (registers && flags.String("advertise-client-url").empty()) {
    return InvalidArgument(R"(invalid advertise-client-url "")");
  }
  if (flags.Bool("auto-tls") && flags.Uint("self-signed-cert-validity") == 0) {
    return InvalidArgument("selfSignedCertValidity is invalid,it should be greater than 0");
  }
  for (const char* name : {"tls-min-version", "tls-max-version"}) {
    if (const std::string& v = flags.String(name); !v.empty() && v != "TLS1.2" && v != "TLS1.3") {
      return InvalidArgument(fmt::format(
          "{} is invalid: unexpected TLS version \"{}\" (must be one of: TLS1.2, TLS1.3)", name,
          v));
    }
  }
  if (flags.String("tls-min-version") == "TLS1.3" && flags.String("tls-max-version") == "TLS1.2") {
    return InvalidArgument("min version (TLS1.3) is greater than max version (TLS1.2)");
  }
  if (flags.String("tls-min-version") == "TLS1.3" &&
      !flags.Strings("listen-cipher-suites").empty()) {
    return InvalidArgument("cipher suites cannot be configured when only TLS1.3 is enabled");
  }
  if (!flags.String("experimental-leasing-prefix").empty()) {
    return InvalidArgument("--experimental-leasing-prefix is not supported");
  }
  if (flags.Bool("enable-pprof")) {
    MS_LOG(kWarn, "this flag has no effect in the proxy").Str("flag", "enable-pprof");
  }
  if (flags.Bool("insecure-skip-tls-verify")) {
    MS_LOG(kWarn,
           "--insecure-skip-tls-verify was given: the members' certificates are not checked");
  }
  return net::CheckCipherSuites(flags.Strings("listen-cipher-suites"));
}

// Returns an error if the proxy's own client certificate, at `path`, has a common name. A member
// treats the common name as a user name. Every client that sends no token through the proxy would
// then act as that user.
Status CheckNoCommonName(const std::string& path) {
  if (path.empty()) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const x509::File file, x509::ReadFile(path));
  MS_ASSIGN_OR_RETURN(const auto chain, x509::ParseCertificates(file));
  MS_ASSIGN_OR_RETURN(const x509::Names names, x509::ReadNames(*chain.front()));
  return names.common_name.empty()
             ? absl::OkStatus()
             : InvalidArgument(
                   fmt::format("cert has non empty Common Name ({}): {}", names.common_name, path));
}

client::Options MemberOptions(const cmd::FlagSet& flags) {
  client::Options out;
  out.tls.ca_file = flags.String("cacert");
  out.tls.cert_file = flags.String("cert");
  out.tls.key_file = flags.String("key");
  out.tls.skip_verify = flags.Bool("insecure-skip-tls-verify");
  out.tls.enabled =
      out.tls.skip_verify || !(out.tls.ca_file + out.tls.cert_file + out.tls.key_file).empty();
  const std::chrono::nanoseconds ping = flags.Duration("dial-keepalive-time");
  out.keepalive_time = ping.count() > 0 ? ping : std::chrono::nanoseconds::max();
  if (flags.Duration("dial-keepalive-timeout").count() > 0) {
    out.keepalive_timeout = flags.Duration("dial-keepalive-timeout");
  }
  const auto limit = [&](const char* name, int otherwise) {
    return flags.Int(name) > 0 ? static_cast<int>(std::min<int64_t>(flags.Int(name), INT_MAX))
                               : otherwise;
  };
  out.send_bytes_max = limit("max-send-bytes", out.send_bytes_max);
  out.receive_bytes_max = limit("max-recv-bytes", out.receive_bytes_max);
  return out;
}

// Returns the TLS context for client connections, or null if they use plaintext.
StatusOr<std::unique_ptr<net::TlsContext>> ListenerTls(const cmd::FlagSet& flags,
                                                       net::TlsMonitor& monitor) {
  net::TlsOptions tls{.cert_file = flags.String("cert-file"),
                      .key_file = flags.String("key-file"),
                      .ca_file = flags.String("trusted-ca-file"),
                      .crl_file = flags.String("client-crl-file"),
                      .client_auth = !flags.String("trusted-ca-file").empty(),
                      .cipher_suites = flags.Strings("listen-cipher-suites"),
                      .min_version = flags.String("tls-min-version"),
                      .max_version = flags.String("tls-max-version"),
                      .watch = {.monitor = &monitor, .role = "client"}};
  if ((tls.cert_file + tls.key_file + tls.ca_file).empty()) {
    if (!flags.Bool("auto-tls")) {
      return nullptr;
    }
    const std::string fixtures_dir = flags.String("data-dir") + "/fixtures/proxy";
    tls.watch.check_own_certificate = false;
    tls.cert_file = fixtures_dir + "/cert.pem";
    tls.key_file = fixtures_dir + "/key.pem";
    if (!PosixFileSystem().Exists(tls.cert_file) || !PosixFileSystem().Exists(tls.key_file)) {
      MS_ASSIGN_OR_RETURN(const net::Url url,
                          net::ParseUrl("https://" + flags.String("listen-addr")));
      const auto years =
          static_cast<int>(std::min<uint64_t>(flags.Uint("self-signed-cert-validity"), 1000));
      MS_RETURN_IF_ERROR(PosixFileSystem().MakeDirs(fixtures_dir));
      MS_RETURN_IF_ERROR(net::WriteSelfSigned(tls.cert_file, tls.key_file, {url.host}, years));
    }
  }
  if (tls.cert_file.empty() || tls.key_file.empty()) {
    return InvalidArgument("--cert-file and --key-file must both be present");
  }
  return net::NewTlsContext(std::move(tls));
}

// Replaces the channels to the members after the TLS files have changed. This is necessary because
// gRPC reads the files only when it creates a channel. While a file is unusable, the old channels
// stay in use.
void ReconnectUpstream(net::Loop& loop, Upstream& upstream, bool trust_changed) {
  if (upstream.Reconnect(/*end_streams=*/trust_changed).ok()) {
    MS_LOG(kInfo, "reconnecting to the members with the new TLS files");
    return;
  }
  // One of the TLS files is unusable, so try again in a second. The TlsMonitor logs the reason.
  loop.After(std::chrono::seconds(1), [&loop, &upstream, trust_changed] {
    ReconnectUpstream(loop, upstream, trust_changed);
  });
}

// Calls Upstream::SetEndpoints() on the running event loop, and waits for its result.
Status SetFirstEndpoints(net::Loop& loop,
                         Upstream& upstream,
                         const std::vector<std::string>& endpoints) {
  std::packaged_task<Status()> task([&] { return upstream.SetEndpoints(endpoints); });
  std::future<Status> result = task.get_future();
  loop.Post(std::move(task));
  return result.get();
}

Status ListenAll(const cmd::FlagSet& flags, net::ListenerOptions listener, net::Server& server) {
  MS_RETURN_IF_ERROR(server.Listen(listener));
  MS_LOG(kInfo, "listening for gRPC proxy client requests").Str("address", listener.address);
  if (flags.String("metrics-addr").empty()) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const net::Url url, net::ParseUrl(flags.String("metrics-addr")));
  if (url.tls && listener.tls == nullptr) {
    return InvalidArgument("--metrics-addr with TLS needs --cert-file and --key-file");
  }
  MS_RETURN_IF_ERROR(server.Listen({.address = url.unix_socket ? url.host : url.authority(),
                                    .unix_socket = url.unix_socket,
                                    .plaintext = !url.tls,
                                    .tls = url.tls ? listener.tls : nullptr,
                                    .protocols = net::Protocols::kHttpOnly,
                                    .http = listener.http}));
  MS_LOG(kInfo, "gRPC proxy listening for metrics").Str("address", url.text);
  return absl::OkStatus();
}

// Returns the budgets for the resources of this process, and logs them.
Budgets ProxyBudgets(const cmd::FlagSet& flags) {
  const Resources resources = ProcessResources(flags.Uint("memory-limit-bytes"));
  Budgets budgets = BudgetsFor(resources);
  budgets.event_loops = 1;
  budgets.value_cache_bytes = std::min(budgets.value_cache_bytes, Budgets().value_cache_bytes);
  LogBudgets(resources, budgets);
  return budgets;
}

net::ServerOptions FrontOptions(const cmd::FlagSet& flags,
                                const Budgets& budgets,
                                net::ConnectionLimit& connections) {
  net::ServerOptions out;
  out.small_socket_buffers = budgets.frugal;
  // --max-send-bytes is often set to "unlimited", which must not turn the budget off.
  constexpr size_t kBudgetedRequestBytesMax = 31 << 20;
  net::SetMemoryBudget(budgets.client_bytes,
                       std::min<size_t>(static_cast<size_t>(MemberOptions(flags).send_bytes_max),
                                        kBudgetedRequestBytesMax),
                       &out);
  // The proxy holds whole responses, and has no store that would need the rest of the memory.
  out.memory_bytes_max =
      std::max(out.memory_bytes_max, std::min(Budgets().client_bytes, 3 * budgets.client_bytes));
  out.loops = 1;
  out.connections = &connections;
  if (const uint64_t streams = flags.Uint("max-concurrent-streams");
      streams > 0 && streams < UINT32_MAX) {
    out.max_concurrent_streams = static_cast<uint32_t>(streams);
  }
  out.ping_min_interval = flags.Duration("grpc-keepalive-min-time");
  out.keepalive_interval = flags.Duration("grpc-keepalive-interval");
  out.keepalive_timeout = flags.Duration("grpc-keepalive-timeout");
  return out;
}

}  // namespace

Status RunGrpcProxy(const ProxySetup& setup) {
  const cmd::FlagSet& flags = setup.flags;
  SetLogLevel(flags.Bool("debug") ? LogLevel::kDebug : LogLevel::kInfo);
  MS_RETURN_IF_ERROR(CheckProxyFlags(flags));
  MS_RETURN_IF_ERROR(CheckNoCommonName(flags.String("cert")));
  const client::Options members = MemberOptions(flags);
  MetricRegistry metrics;
  net::TlsMonitor tls_monitor(SystemClock(), metrics);
  MS_ASSIGN_OR_RETURN(const auto tls, ListenerTls(flags, tls_monitor));

  const Budgets budgets = ProxyBudgets(flags);
  net::ConnectionLimit connections(std::min<size_t>(setup.descriptors_max, budgets.connections));
  net::Server server(FrontOptions(flags, budgets, connections), SystemClock());
  server.AddMetrics(metrics);
  net::Loop& loop = *server.loops().front();
  const auto upstream = NewUpstream(loop, members, flags.Bool("permit-without-stream"));
  const auto reconnect = [&](bool trust_changed) {
    loop.Post([&, trust_changed] { ReconnectUpstream(loop, *upstream, trust_changed); });
  };
  MS_ASSIGN_OR_RETURN(
      const auto dialer,
      net::NewTlsDialer(
          {.cert_file = members.tls.cert_file,
           .key_file = members.tls.key_file,
           .ca_file = members.tls.ca_file,
           .skip_verify = members.tls.skip_verify,
           .watch = {.monitor = &tls_monitor, .role = "upstream", .on_change = reconnect}}));
  const ProxyContext context{loop,
                             *upstream,
                             metrics,
                             flags.String("namespace"),
                             flags.Bool("experimental-enable-grpc-logging"),
                             budgets};
  const std::string& advertised = flags.String("advertise-client-url");
  ProxyDirectory directory(context,
                           {advertised, flags.String("resolver-prefix"), flags.Int("resolver-ttl"),
                            flags.Duration("endpoints-auto-sync-interval")});
  ProxyRouter router(context, advertised.empty() ? nullptr : &directory,
                     flags.Bool("experimental-serializable-ordering"));
  const auto grpc =
      net::NewGrpcHandler(router, {std::max(net::GrpcOptions().receive_bytes_max,
                                            static_cast<size_t>(members.send_bytes_max))});
  ProxyHttpHandler pages(context, *dialer, members.tls.enabled);
  MS_RETURN_IF_ERROR(ListenAll(flags,
                               {.address = flags.String("listen-addr"),
                                .plaintext = tls == nullptr,
                                .tls = tls.get(),
                                .grpc = grpc.get(),
                                .http = &pages},
                               server));
  MS_RETURN_IF_ERROR(server.Start());
  MS_RETURN_IF_ERROR(SetFirstEndpoints(loop, *upstream, setup.endpoints));
  loop.Post([&] { directory.Start(); });
  const std::unique_ptr<Executor> executor = NewThreadExecutor(SystemClock());
  const std::unique_ptr<TaskHandle> tls_task = executor->Start("tls", tls_monitor);
  server.Accept();
  MS_LOG(kInfo, "started gRPC proxy").Str("address", flags.String("listen-addr"));
  setup.serve();
  return absl::OkStatus();
}

}  // namespace mainstay::proxy
