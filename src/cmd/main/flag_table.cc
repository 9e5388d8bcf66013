#include "cmd/main/flag_table.h"

#include <algorithm>
#include <array>
#include <chrono>
#include <limits>
#include <span>
#include <tuple>
#include <type_traits>
#include <utility>

#include "absl/strings/str_join.h"
#include "fmt/format.h"

#include "base/common/go_text.h"

namespace mainstay::main {
namespace {

template <class T>
constexpr FlagValue::Type kFlagTypeOf = std::is_same_v<T, bool>         ? FlagValue::Type::kSwitch
                                        : std::is_integral_v<T>         ? FlagValue::Type::kNumber
                                        : std::is_same_v<T, Config::Ns> ? FlagValue::Type::kDuration
                                                                        : FlagValue::Type::kText;

template <class T>
std::string ExpectedForm() {
  if constexpr (std::is_same_v<T, bool>) {
    return "true or false";
  } else if constexpr (std::is_integral_v<T>) {
    return sizeof(T) < sizeof(uint64_t)
               ? fmt::format("a whole number from {} to {}", std::numeric_limits<T>::min(),
                             std::numeric_limits<T>::max())
           : std::is_signed_v<T> ? "a whole number"
                                 : "a whole number that is not negative";
  } else if constexpr (std::is_same_v<T, Config::Ns>) {
    return "a duration with the units ns, us, ms, s, m or h, such as 500ms, 1h30m or 24h";
  } else {
    return {};
  }
}

// Reads `text` as Go's flag package reads a value of this type.
template <class T>
std::string ParseFlagValue(std::string_view text, T& into) {
  [[maybe_unused]] const auto store = [&into](const auto& parsed) {
    into = static_cast<T>(parsed.value);
    return !parsed.ok() ? "parse error" : into != parsed.value ? "value out of range" : "";
  };
  if constexpr (std::is_same_v<T, bool>) {
    return store(GoParseBool(text));
  } else if constexpr (std::is_unsigned_v<T>) {
    return store(GoParseUint(text, 0));
  } else if constexpr (std::is_signed_v<T>) {
    return store(GoParseInt(text, 0));
  } else if constexpr (std::is_same_v<T, Config::Ns>) {
    return store(GoParseDuration(text));
  } else if constexpr (std::is_same_v<T, std::string>) {
    into = text;
    return {};
  } else {
    into = text.empty() ? T() : SplitComma(text);
    return {};
  }
}

template <class T>
std::string FlagText(const T& value) {
  if constexpr (std::is_same_v<T, bool>) {
    return value ? "true" : "false";
  } else if constexpr (std::is_integral_v<T>) {
    return std::to_string(value);
  } else if constexpr (std::is_same_v<T, Config::Ns>) {
    return GoDuration(value);
  } else if constexpr (std::is_same_v<T, std::string>) {
    return value;
  } else {
    return absl::StrJoin(value, ",");
  }
}

// The parts of a Config in which a flag can land.
template <class AnyConfig>
auto PartsOf(AnyConfig& c) {
  return std::tie(c, c.member, c.listeners, c.services, c.services.log, c.front, c.backups);
}
template <class Part, class T>
FlagValue Into(T Part::* field) {
  return {kFlagTypeOf<T>,
          [=](Config& c, std::string_view v) {
            return ParseFlagValue(v, std::get<Part&>(PartsOf(c)).*field);
          },
          [=](const Config& c) { return FlagText(std::get<const Part&>(PartsOf(c)).*field); },
          std::is_same_v<T, std::vector<std::string>>, ExpectedForm<T>()};
}
template <class T>
FlagValue Into(TlsConfig Config::* side, T TlsConfig::* field) {
  return {kFlagTypeOf<T>,
          [=](Config& c, std::string_view v) { return ParseFlagValue(v, c.*side.*field); },
          [=](const Config& c) { return FlagText(c.*side.*field); },
          std::is_same_v<T, std::vector<std::string>>, ExpectedForm<T>()};
}
// Checks the value and drops it.
template <class T>
FlagValue Discard(T initial = {}) {
  return {kFlagTypeOf<T>,
          [](Config&, std::string_view v) {
            T unused{};
            return ParseFlagValue(v, unused);
          },
          [=](const Config&) { return FlagText(initial); }, false, ExpectedForm<T>()};
}
FlagValue Expecting(std::string form, FlagValue value) {
  value.expected = std::move(form);
  return value;
}
FlagValue Bytes(FlagValue value) {
  return Expecting("a number of bytes without a unit, such as 8589934592 for 8 GiB",
                   std::move(value));
}
FlagValue Milliseconds(FlagValue value) {
  return Expecting("a number of milliseconds without a unit, such as 1000", std::move(value));
}
FlagValue ReadWith(FlagValue value, decltype(FlagValue::set) set) {
  value.set = std::move(set);
  return value;
}
FlagValue ShowWith(FlagValue value, decltype(FlagValue::get) get) {
  value.get = std::move(get);
  return value;
}
FlagValue Urls(std::vector<std::string> Config::* field) {
  const FlagValue urls =
      Expecting("URLs separated by commas, such as https://10.0.0.1:2379", Into(field));
  return ReadWith(urls, [=](Config& c, std::string_view v) {
    (c.*field).clear();
    return v.empty() ? std::string() : ParseUrls(v, &(c.*field));
  });
}
FlagValue OneOf(std::string Config::* field, std::vector<std::string> allowed, std::string reason) {
  const FlagValue choice = Expecting("one of " + absl::StrJoin(allowed, ", "), Into(field));
  return ReadWith(choice, [=](Config& c, std::string_view v) -> std::string {
    if (std::find(allowed.begin(), allowed.end(), v) == allowed.end()) {
      return reason.empty() ? "invalid value \"" + std::string(v) + "\"" : reason;
    }
    c.*field = v;
    return {};
  });
}
std::string SetStreams(Config& c, std::string_view v) {
  const Parsed<uint64_t> parsed = GoParseUint(v, 0);
  c.listeners.max_concurrent_streams = static_cast<uint32_t>(parsed.value);
  return parsed.value > UINT32_MAX
             ? "strconv.ParseUint: parsing " + GoQuote(v) + ": value out of range"
             : parsed.error;
}
std::string CheckProxyIsOff(Config&, std::string_view v) {
  return v == "off" ? "" : "the v2 proxy is not supported";
}
std::string SetCors(Config& c, std::string_view v) {
  c.front.cors = {"*"};
  return v == "*" ? std::string() : ParseUrls(v, &c.front.cors);
}
std::string SetGates(Config& c, std::string_view v) {
  return ParseFeatureGates(v, &c.feature_gates);
}
std::string ShowGates(const Config& c) {
  std::vector<std::string> gates;
  for (const FeatureGate& gate : KnownFeatureGates()) {
    const std::string name(gate.name);
    gates.push_back(name + "=" + FlagText(c.gate(name)));
  }
  return FlagText(gates);
}
std::string ShowDiscoveryUser(const Config& c) {
  return c.discovery_user.substr(0, c.discovery_user.find(':'));
}
std::string ShowDiscoveryPassword(const Config& c) {
  return c.discovery_password.empty() ? "" : "(hidden)";
}

const FlagRow kMemberFlags[] = {
    {.name = "name", .value = Into(&Config::name), .help = "Human-readable name of this member."},
    {.name = "data-dir",
     .value = Into(&Config::data_dir),
     .help = "Directory of this member's data ('<name>.etcd' if empty)."},
    {.name = "wal-dir",
     .value = Into(&Config::wal_dir),
     .help = "Directory of the log, when it is to live apart from the data."},
    {.name = "snapshot-count",
     .value = Into(&server::Options::snapshot_count),
     .help =
         "Applied entries between two truncations of the WAL. Large entries cause earlier ones."},
    {.name = "snapshot-catchup-entries",
     .value = Into(&server::Options::snapshot_catchup_entries),
     .help = "Entries kept for slow followers, as far as they fit into half of --max-wals."},
    {.name = "max-snapshots",
     .value = Discard<uint64_t>(5),
     .no_effect = "snapshots are not kept as files",
     .deprecation = "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."},
    {.name = "max-wals",
     .value = Into(&server::Options::max_wals),
     .help = "WAL segments of 64 MB to keep (0: all)."},
    {.name = "heartbeat-interval",
     .value = Milliseconds(Into(&Config::heartbeat_ms)),
     .help = "Milliseconds between heartbeats."},
    {.name = "election-timeout",
     .value = Milliseconds(Into(&Config::election_ms)),
     .help = "Milliseconds without a leader before an election."},
    {.name = "initial-election-tick-advance",
     .value = Into(&server::Options::initial_election_tick_advance),
     .help = "Advance the election clock at boot, for a faster first election."},
    {.name = "listen-peer-urls",
     .value = Urls(&Config::listen_peer_urls),
     .help = "URLs to listen on for other members."},
    {.name = "listen-client-urls",
     .value = Urls(&Config::listen_client_urls),
     .help = "URLs to listen on for clients, gRPC and HTTP."},
    {.name = "listen-client-http-urls",
     .value = Urls(&Config::listen_client_http_urls),
     .help = "URLs for HTTP clients only; the client URLs then serve gRPC only."},
    {.name = "listen-metrics-urls",
     .value = Urls(&Config::listen_metrics_urls),
     .help = "Further URLs that answer /metrics and health."},
    {.name = "quota-backend-bytes",
     .value = Bytes(Into(&server::Options::quota_backend_bytes)),
     .help = "Size at which writes stop with an alarm (0: 2 GiB; negative: no quota)."},
    {.name = "backend-bbolt-freelist-type",
     .value = Discard<std::string>("map"),
     .no_effect = "the store is not bbolt"},
    {.name = "backend-batch-interval",
     .value = Discard<Config::Ns>(),
     .no_effect = "the store is written after each batch of applied entries"},
    {.name = "backend-batch-limit",
     .value = Discard<int64_t>(),
     .no_effect = "the store is written after each batch of applied entries"},
    {.name = "max-txn-ops",
     .value = Into(&rpc::ServicesOptions::txn_ops_max),
     .help = "Operations allowed in one transaction."},
    {.name = "max-request-bytes",
     .value = Bytes(Into(&server::Options::max_request_bytes)),
     .help = "Largest request, in bytes."},
    {.name = "max-client-memory-bytes",
     .value = Bytes(Into(&net::ServerOptions::memory_bytes_max)),
     .help = "Memory for the requests and unsent answers of all clients; one connection may use "
             "half. Never less than 16 of the largest requests."},
    {.name = "max-concurrent-streams",
     .value = ReadWith(Into(&net::ServerOptions::max_concurrent_streams), SetStreams),
     .help = "Streams that one connection may have open."},
    {.name = "grpc-keepalive-min-time",
     .value = Into(&net::ServerOptions::ping_min_interval),
     .help = "Shortest time between two pings of a client."},
    {.name = "grpc-keepalive-interval",
     .value = Into(&net::ServerOptions::keepalive_interval),
     .help = "Time between pings to a silent client (0: none)."},
    {.name = "grpc-keepalive-timeout",
     .value = Into(&net::ServerOptions::keepalive_timeout),
     .help = "How long to wait for the answer to such a ping."},
    {.name = "socket-reuse-port",
     .value = Into(&net::ServerOptions::reuse_port),
     .help = "SO_REUSEPORT on listeners."},
    {.name = "socket-reuse-address",
     .value = Discard<bool>(),
     .no_effect = "listeners always set SO_REUSEADDR"},
    {.name = "raft-read-timeout",
     .value = Into(&Config::raft_read_timeout),
     .help = "Read timeout of peer connections (at least 5s)."},
    {.name = "raft-write-timeout",
     .value = Into(&Config::raft_write_timeout),
     .help = "Write timeout of peer connections (at least 5s)."},
    {.name = "memory-mlock",
     .value = Into(&Config::memory_mlock),
     .help = "Lock memory once it is used. Needs CAP_IPC_LOCK or 'ulimit -l unlimited'."},
    {.name = "enable-grpc-gateway",
     .value = Into(&http::FrontOptions::gateway),
     .help = "Serve JSON under /v3/."},
    {.name = "feature-gates",
     .value = {FlagValue::Type::kText, SetGates, ShowGates, false,
               "Name=true or Name=false, separated by commas; --help lists the names"},
     .help = "Feature switches, Name=bool, comma separated."},
};

const FlagRow kClusteringFlags[] = {
    {.name = "initial-advertise-peer-urls",
     .value = Urls(&Config::initial_advertise_peer_urls),
     .help = "Peer URLs advertised to the other members."},
    {.name = "initial-cluster",
     .value = Into(&Config::initial_cluster),
     .help = "Members at first boot: name=url,name=url."},
    {.name = "initial-cluster-state",
     .value = OneOf(&Config::initial_cluster_state, {"new", "existing"}, "invalid value"),
     .help = "'new', or 'existing' to join a running cluster."},
    {.name = "initial-cluster-token",
     .value = Into(&Config::initial_cluster_token),
     .help = "Tells clusters with equal URLs apart."},
    {.name = "advertise-client-urls",
     .value = Urls(&Config::advertise_client_urls),
     .help = "Client URLs advertised to clients."},
    {.name = "discovery-endpoints",
     .value = Into(&Config::discovery_endpoints),
     .help = "Endpoints of a discovery cluster."},
    {.name = "discovery-token",
     .value = Into(&Config::discovery_token),
     .help = "Token of this cluster in the discovery cluster."},
    {.name = "discovery-dial-timeout",
     .value = Discard<Config::Ns>(std::chrono::seconds(2)),
     .no_effect = "discovery requests are bounded by --discovery-request-timeout"},
    {.name = "discovery-request-timeout",
     .value = Into(&Config::discovery_request_timeout),
     .help = "Discovery: request timeout."},
    {.name = "discovery-keepalive-time",
     .value = Discard<Config::Ns>(std::chrono::seconds(2)),
     .no_effect = "discovery requests are bounded by --discovery-request-timeout"},
    {.name = "discovery-keepalive-timeout",
     .value = Discard<Config::Ns>(std::chrono::seconds(6)),
     .no_effect = "discovery requests are bounded by --discovery-request-timeout"},
    {.name = "discovery-insecure-transport",
     .value = Into(&Config::discovery_insecure_transport),
     .help = "Discovery: no TLS."},
    {.name = "discovery-insecure-skip-tls-verify",
     .value = Into(&Config::discovery_insecure_skip_tls_verify),
     .help = "Discovery: do not verify the server."},
    {.name = "discovery-cert",
     .value = Into(&Config::discovery_cert),
     .help = "Discovery: client certificate."},
    {.name = "discovery-key",
     .value = Into(&Config::discovery_key),
     .help = "Key of --discovery-cert."},
    {.name = "discovery-cacert",
     .value = Into(&Config::discovery_cacert),
     .help = "Discovery: certificate authorities."},
    {.name = "discovery-user",
     .value = ShowWith(Into(&Config::discovery_user), ShowDiscoveryUser),
     .help = "Discovery: user[:password]."},
    {.name = "discovery-password",
     .value = ShowWith(Into(&Config::discovery_password), ShowDiscoveryPassword),
     .help = "Discovery: password."},
    {.name = "discovery-srv",
     .value = Into(&Config::discovery_srv),
     .help = "DNS domain whose SRV records name the members."},
    {.name = "discovery-srv-name",
     .value = Into(&Config::discovery_srv_name),
     .help = "Suffix of the SRV service name."},
    {.name = "discovery-fallback",
     .value = OneOf(&Config::discovery_fallback, {"exit", "proxy"}, ""),
     .no_effect = "a failed discovery always ends the process"},
    {.name = "strict-reconfig-check",
     .value = Into(&server::Options::strict_reconfig_check),
     .help = "Refuse member changes that would lose the quorum."},
    {.name = "pre-vote",
     .value = Into(&server::Options::pre_vote),
     .help = "Ask before raising the term in an election."},
    {.name = "auto-compaction-mode",
     .value = Into(&Config::auto_compaction_mode),
     .help = "'periodic' or 'revision'."},
    {.name = "auto-compaction-retention",
     .value = Into(&Config::auto_compaction_retention),
     .help = "History to keep: a duration, hours or a number of revisions (0: no automatic "
             "compaction)."},
    // The next two are flags of etcd 3.5 that many units and manifests still carry.
    {.name = "enable-v2", .value = Discard<bool>(), .no_effect = "there is no v2 API"},
    {.name = "proxy",
     .value = Expecting("off", ReadWith(Discard<std::string>("off"), CheckProxyIsOff)),
     .no_effect = "there is no v2 proxy"},
    {.name = "v2-deprecation",
     .value = OneOf(&Config::v2_deprecation,
                    {"write-only", "write-only-skip-check", "write-only-drop-data", "gone"},
                    ""),
     .help =
         "'write-only-skip-check' lets a takeover of etcd's data leave v2 keys behind. All other "
         "values refuse such a takeover.",
     .deprecation = "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default "
                    "value is enforced, ignoring user input."},
};

const FlagRow kSecurityFlags[] = {
    {.name = "cert-file",
     .value = Into(&Config::client_tls, &TlsConfig::cert_file),
     .help = "Server certificate for clients."},
    {.name = "key-file",
     .value = Into(&Config::client_tls, &TlsConfig::key_file),
     .help = "Key of --cert-file."},
    {.name = "client-cert-file",
     .value = Into(&Config::client_tls, &TlsConfig::client_cert_file),
     .no_effect = "the JSON gateway does not dial the client port"},
    {.name = "client-key-file",
     .value = Into(&Config::client_tls, &TlsConfig::client_key_file),
     .no_effect = "the JSON gateway does not dial the client port"},
    {.name = "client-cert-auth",
     .value = Into(&Config::client_tls, &TlsConfig::client_cert_auth),
     .help = "Require client certificates."},
    {.name = "trusted-ca-file",
     .value = Into(&Config::client_tls, &TlsConfig::trusted_ca_file),
     .help = "Authorities for client certificates; set alone it requires them."},
    {.name = "client-crl-file",
     .value = Into(&Config::client_tls, &TlsConfig::crl_file),
     .help = "Revoked client certificates (DER or PEM)."},
    {.name = "client-cert-allowed-hostname",
     .value = Into(&Config::client_tls, &TlsConfig::allowed_hostname),
     .help = "Names, one of which a client certificate must carry."},
    {.name = "auto-tls",
     .value = Into(&Config::client_tls, &TlsConfig::auto_tls),
     .help = "Make a self-signed certificate for clients."},
    {.name = "peer-cert-file",
     .value = Into(&Config::peer_tls, &TlsConfig::cert_file),
     .help = "Certificate for other members, both ways."},
    {.name = "peer-key-file",
     .value = Into(&Config::peer_tls, &TlsConfig::key_file),
     .help = "Key of --peer-cert-file."},
    {.name = "peer-client-cert-file",
     .value = Into(&Config::peer_tls, &TlsConfig::client_cert_file),
     .help = "Certificate for dialling members."},
    {.name = "peer-client-key-file",
     .value = Into(&Config::peer_tls, &TlsConfig::client_key_file),
     .help = "Key of --peer-client-cert-file."},
    {.name = "peer-client-cert-auth",
     .value = Into(&Config::peer_tls, &TlsConfig::client_cert_auth),
     .help = "Require certificates of members."},
    {.name = "peer-trusted-ca-file",
     .value = Into(&Config::peer_tls, &TlsConfig::trusted_ca_file),
     .help = "Authorities for members."},
    {.name = "peer-crl-file",
     .value = Into(&Config::peer_tls, &TlsConfig::crl_file),
     .help = "Revoked member certificates (DER or PEM)."},
    {.name = "peer-cert-allowed-cn",
     .value = Into(&Config::peer_tls, &TlsConfig::allowed_cn),
     .help = "Common names allowed for members."},
    {.name = "peer-cert-allowed-hostname",
     .value = Into(&Config::peer_tls, &TlsConfig::allowed_hostname),
     .help = "Names allowed for members."},
    {.name = "peer-auto-tls",
     .value = Into(&Config::peer_tls, &TlsConfig::auto_tls),
     .help = "Make self-signed certificates for members."},
    {.name = "peer-skip-client-san-verification",
     .value = Into(&Config::peer_tls, &TlsConfig::skip_client_san_verification),
     .help = "Do not compare a member's address with its certificate."},
    {.name = "self-signed-cert-validity",
     .value = Expecting("a number of years without a unit, such as 1",
                        Into(&Config::self_signed_cert_validity_years)),
     .help = "Years for which self-signed certificates hold."},
    {.name = "cipher-suites",
     .value = Into(&Config::cipher_suites),
     .help = "Allowed TLS 1.2 cipher suites, comma separated, in any order."},
    {.name = "tls-min-version",
     .value = Into(&Config::tls_min_version),
     .help = "TLS1.2 or TLS1.3."},
    {.name = "tls-max-version",
     .value = Into(&Config::tls_max_version),
     .help = "TLS1.2 or TLS1.3 (empty: newest)."},
    {.name = "cors",
     .value = Expecting("*, or URLs separated by commas",
                        ReadWith(Into(&http::FrontOptions::cors), SetCors)),
     .help = "Origins allowed to use the JSON API from a browser."},
    {.name = "host-whitelist",
     .value = Into(&http::FrontOptions::host_whitelist),
     .help = "Host names accepted from plaintext HTTP clients."},
};

const FlagRow kAuthFlags[] = {
    {.name = "auth-token",
     .value = Into(&Config::auth_token),
     .help = "'simple', or 'jwt' with its options."},
    {.name = "bcrypt-cost",
     .value = Into(&Config::bcrypt_cost),
     .help = "Cost of hashing passwords, 4 to 31."},
    {.name = "auth-token-ttl",
     .value = Expecting("a number of seconds without a unit, such as 300",
                        Into(&Config::auth_token_ttl_s)),
     .help = "Seconds that a simple token lives unused."},
};

const FlagRow kMonitoringFlags[] = {
    {.name = "enable-pprof",
     .value = Into(&http::FrontOptions::profiles),
     .help = "Serve CPU and heap profiles under /debug/pprof/ (also on with --log-level debug)."},
    {.name = "metrics",
     .value = Into(&Config::metrics),
     .help = "'basic', or 'extensive' for request histograms."},
    {.name = "logger", .value = Into(&Config::logger), .help = "'zap'."},
    {.name = "log-outputs",
     .value = Into(&Config::log_outputs),
     .help = "'default', 'stderr', 'stdout', 'systemd/journal' or files."},
    {.name = "log-level",
     .value = Into(&Config::log_level),
     .help = "debug, info, warn, error, panic or fatal."},
    {.name = "log-format", .value = Into(&Config::log_format), .help = "'json' or 'console'."},
    {.name = "enable-log-rotation",
     .value = Into(&Config::enable_log_rotation),
     .help = "Rotate the one log file."},
    {.name = "log-rotation-config-json",
     .value = Into(&Config::log_rotation_config_json),
     .help = "JSON with maxsize (MiB), maxage (days), maxbackups, localtime, compress."},
    {.name = "warning-apply-duration",
     .value = Into(&server::Options::warning_apply_duration),
     .help = "Warn of applies and reads slower than this."},
    {.name = "warning-unary-request-duration",
     .value = Into(&rpc::RequestLogOptions::slow_request),
     .help = "Warn of requests slower than this."},
    {.name = "client-cost-log-interval",
     .value = Into(&rpc::RequestLogOptions::cost_interval),
     .help = "Period of the line that names the clients that cost most (at least 1s; 0: off)."},
};

const FlagRow kTracingFlags[] = {
    {.name = "enable-distributed-tracing",
     .value = Discard<bool>(),
     .no_effect = "tracing is not supported"},
    {.name = "distributed-tracing-address",
     .value = Discard<std::string>("localhost:4317"),
     .no_effect = "tracing is not supported"},
    {.name = "distributed-tracing-service-name",
     .value = Discard<std::string>("etcd"),
     .no_effect = "tracing is not supported"},
    {.name = "distributed-tracing-instance-id",
     .value = Discard<std::string>(),
     .no_effect = "tracing is not supported"},
    {.name = "distributed-tracing-sampling-rate",
     .value = Discard<int64_t>(),
     .no_effect = "tracing is not supported"},
};

const FlagRow kFeatureFlags[] = {
    {.name = "corrupt-check-time",
     .value = Into(&server::Options::corrupt_check_time),
     .help = "Period of comparing hashes (0: off)."},
    {.name = "compact-hash-check-time",
     .value = Into(&server::Options::compact_hash_check_time),
     .help = "Period of comparing compaction hashes under the gate CompactHashCheck."},
    {.name = "compaction-batch-limit",
     .value = Into(&server::Options::compaction_batch_limit),
     .help = "Revisions that a compaction removes between two pauses."},
    {.name = "compaction-sleep-interval",
     .value = Into(&server::Options::compaction_sleep_interval),
     .help = "Length of those pauses (0: compaction sets its own pace)."},
    {.name = "watch-progress-notify-interval",
     .value = Into(&server::Options::watch_progress_interval),
     .help = "Period of progress notifications (0: 10m)."},
    {.name = "downgrade-check-time",
     .value = Discard<Config::Ns>(std::chrono::seconds(5)),
     .no_effect = "versions are checked at a fixed interval"},
    {.name = "bootstrap-defrag-threshold-megabytes",
     .value = Expecting("a number of megabytes without a unit, such as 100",
                        Into(&Config::bootstrap_defrag_threshold_mib)),
     .help = "Defragment after the start if that frees at least so much (0: never)."},
    {.name = "max-learners",
     .value = Into(&server::Options::learners_max),
     .help = "Learners allowed at a time."},
};

const FlagRow kBackupFlags[] = {
    {.name = "backup-to",
     .value = ShowWith(Into(&backup::Settings::url),
                       [](const Config& c) { return backup::PrintableUrl(c.backups); }),
     .help = "Make backups to file:///directory or s3://bucket/prefix[?endpoint=URL&region=NAME]."},
    {.name = "backup-every",
     .value = Into(&backup::Settings::every),
     .help = "Time between two full backups."},
    {.name = "backup-keep",
     .value = Into(&backup::Settings::keep),
     .help = "Keep the last backup of so many hours, days and weeks."},
    {.name = "backup-log-every",
     .value = Into(&backup::Settings::log_every),
     .help = "Time between two pieces of the log; about so much is lost in a disaster."},
    {.name = "backup-keep-log",
     .value = Into(&backup::Settings::keep_log),
     .help = "How far back any moment can be restored (0: the log is not saved)."},
    {.name = "backup-timeout",
     .value = Into(&backup::Settings::timeout),
     .help = "Longest time for writing and verifying one backup."},
    {.name = "backup-key-file",
     .value = Into(&backup::Settings::key_file),
     .help = "Encrypt backups with the key in this file (openssl rand -hex 32)."},
    {.name = "backup-credentials-file",
     .value = Into(&backup::Settings::credentials_file),
     .help = "S3 credentials in the format of ~/.aws/credentials (empty: the AWS_* variables)."},
};

const FlagRow kUnsafeFlags[] = {
    {.name = "force-new-cluster",
     .value = Into(&Config::force_new_cluster),
     .help = "Start a one-member cluster from this data."},
    {.name = "force-vote",
     .value = Into(&server::Options::force_vote),
     .help = "Let a member that lost part of its log vote at once. May lose acknowledged writes."},
    {.name = "listen-migration-urls",
     .value = Urls(&Config::listen_migration_urls),
     .help = "URLs for mainstayctl migrate. The new cluster serves no client until the hand-over."},
    {.name = "raise-cluster-version",
     .value = Into(&server::Options::raise_cluster_version),
     .help = "Raise a cluster version of 3.5 or 3.6 when this member leads and all members can."},
    {.name = "unsafe-no-fsync",
     .value = Into(&server::Options::unsafe_no_fsync),
     .help = "Do not wait for the disk. Loses data at a crash."},
};

const FlagRow kOtherFlags[] = {
    {.name = "config-file",
     .value = Into(&Config::config_file),
     .help = "Read the configuration from this file; flags and environment are then ignored."},
};

}  // namespace

const std::vector<FlagRow>& FlagTable() {
  static const std::vector<FlagRow> table = [] {
    std::vector<FlagRow> all;
    const auto add = [&all](std::string_view section, std::span<const FlagRow> rows) {
      for (const FlagRow& row : rows) {
        all.emplace_back(row).section = section;
      }
    };
    add("Member", kMemberFlags);
    add("Clustering", kClusteringFlags);
    add("Security", kSecurityFlags);
    add("Auth", kAuthFlags);
    add("Monitoring and logging", kMonitoringFlags);
    add("Tracing", kTracingFlags);
    add("Features", kFeatureFlags);
    add("Backups", kBackupFlags);
    add("Unsafe", kUnsafeFlags);
    add("Other", kOtherFlags);
    return all;
  }();
  return table;
}

std::string FlagRow::Set(Config& config, std::string_view text) const {
  const std::string reason = value.set(config, text);
  return reason.empty() || value.expected.empty() ? reason
                                                  : reason + "; expected " + value.expected;
}

const FlagRow* FindFlag(std::string_view name) {
  for (const FlagRow& row : FlagTable()) {
    if (row.name == name) {
      return &row;
    }
  }
  return nullptr;
}

void AddSettings(const Config& config, LogLine& line) {
  Config effective = config;
  effective.member.quota_backend_bytes = config.member.quota_bytes();
  for (const FlagRow& row : FlagTable()) {
    const std::string text = row.value.get(effective);
    if (row.name == "heartbeat-interval" || row.name == "election-timeout") {
      line.Duration(row.name, std::chrono::milliseconds(GoParseInt(text, 10).value));  // as in etcd
    } else if (row.is_switch() || row.value.type == FlagValue::Type::kNumber) {
      line.Raw(row.name, text);
    } else if (row.value.is_list) {
      const auto quote = [](std::string* to, const std::string& s) { AppendJsonString(to, s); };
      const std::string items = text.empty() ? "" : absl::StrJoin(SplitComma(text), ",", quote);
      line.Raw(row.name, "[" + items + "]");
    } else {
      line.Str(row.name, text);
    }
  }
}

bool IsIgnoredFlag(std::string_view name) {
  static constexpr std::array<std::string_view, 15> kIgnored = {"cluster-active-size",
                                                                "cluster-remove-delay",
                                                                "cluster-sync-interval",
                                                                "config",
                                                                "force",
                                                                "max-result-buffer",
                                                                "max-retry-attempts",
                                                                "peer-heartbeat-interval",
                                                                "peer-election-timeout",
                                                                "retry-interval",
                                                                "snapshot",
                                                                "v",
                                                                "vv",
                                                                "test.coverprofile",
                                                                "test.outputdir"};
  return std::find(kIgnored.begin(), kIgnored.end(), name) != kIgnored.end();
}

Replacement ReplaceExperimental(std::string_view name, std::string_view value) {
  constexpr std::string_view kPrefix = "experimental-";
  if (!name.starts_with(kPrefix)) {
    return {};
  }
  const std::string_view rest = name.substr(kPrefix.size());
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 6> kGates = {{
      {"initial-corrupt-check", "InitialCorruptCheck"},
      {"compact-hash-check-enabled", "CompactHashCheck"},
      {"enable-lease-checkpoint", "LeaseCheckpoint"},
      {"enable-lease-checkpoint-persist", "LeaseCheckpointPersist"},
      {"stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"},
      {"txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"},
  }};
  for (const auto& [flag, gate] : kGates) {
    if (rest == flag) {
      return {"feature-gates", std::string(gate) + "=" + std::string(value)};
    }
  }
  static constexpr std::array<std::string_view, 17> kSame = {"corrupt-check-time",
                                                             "compact-hash-check-time",
                                                             "compaction-batch-limit",
                                                             "compaction-sleep-interval",
                                                             "watch-progress-notify-interval",
                                                             "warning-apply-duration",
                                                             "warning-unary-request-duration",
                                                             "bootstrap-defrag-threshold-megabytes",
                                                             "memory-mlock",
                                                             "snapshot-catchup-entries",
                                                             "downgrade-check-time",
                                                             "peer-skip-client-san-verification",
                                                             "enable-distributed-tracing",
                                                             "distributed-tracing-address",
                                                             "distributed-tracing-service-name",
                                                             "distributed-tracing-instance-id",
                                                             "distributed-tracing-sampling-rate"};
  if (std::find(kSame.begin(), kSame.end(), rest) != kSame.end()) {
    return {std::string(rest), std::string(value)};
  }
  return {};
}

}  // namespace mainstay::main
