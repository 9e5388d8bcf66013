#include "cmd/config/flag_table.h"

#include <algorithm>
#include <chrono>
#include <limits>
#include <span>
#include <tuple>
#include <type_traits>
#include <utility>

#include "absl/strings/str_join.h"
#include "fmt/format.h"

#include "base/common/go_text.h"

namespace mainstay::cmd {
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

// Parses `text` as a value of type T, by the rules of Go's flag package, and stores the result in
// `into`. Returns an error message, or an empty string on success.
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

// Returns references to the Config and to each nested options struct that stores flag values.
template <class AnyConfig>
auto PartsOf(AnyConfig& c) {
  return std::tie(c, c.member, c.listeners, c.services, c.services.log, c.front, c.backups,
                  c.shadow);
}
// Returns a FlagValue that stores the flag's value in `field`.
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
// Returns a FlagValue that validates the value and then discards it, for a flag without effect.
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
FlagValue ReadWith(FlagValue value, decltype(FlagValue::set) set) {
  value.set = std::move(set);
  return value;
}
FlagValue ShowWith(FlagValue value, decltype(FlagValue::get) get) {
  value.get = std::move(get);
  return value;
}
template <class Part>
FlagValue Urls(std::vector<std::string> Part::* field) {
  const FlagValue urls =
      Expecting("URLs separated by commas, such as https://10.0.0.1:2379", Into(field));
  return ReadWith(urls, [=](Config& c, std::string_view v) {
    std::vector<std::string>& into = std::get<Part&>(PartsOf(c)).*field;
    into.clear();
    return v.empty() ? std::string() : ParseUrls(v, &into);
  });
}
// Returns a FlagValue for a duration that is written as a number of `Unit`s, which `units` names.
template <class Unit, class Duration>
FlagValue Count(const std::string& units, Duration member::Options::* field) {
  const auto set = [=](Config& c, std::string_view v) {
    // The cap keeps a sum with the current time from overflowing.
    constexpr uint64_t kCountMax = std::chrono::years(100) / Unit(1);
    uint64_t count = 0;
    std::string error = ParseFlagValue(v, count);
    c.member.*field = Unit(std::min(count, kCountMax));
    return error;
  };
  const auto get = [=](const Config& c) { return FlagText(c.member.*field / Unit(1)); };
  return CountOf(Unit(1), units,
                 {FlagValue::Type::kNumber, set, get, false, ExpectedForm<uint64_t>()});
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

std::string ShowShadowUser(const Config& c) {
  return c.shadow.user.substr(0, c.shadow.user.find(':'));
}
std::string ShowShadowPassword(const Config& c) {
  return c.shadow.password.empty() ? "" : "(hidden)";
}

const FlagRow kMemberFlags[] = {
    {.name = "name",
     .value = Into(&member::Options::name),
     .help = "Human-readable name of this member."},
    {.name = "data-dir",
     .value = Into(&member::Options::data_dir),
     .help = "Path of the data directory. The default is NAME.etcd, where NAME is the value of "
             "--name."},
    {.name = "wal-dir",
     .value = Into(&member::Options::wal_dir),
     .help = "Path of a dedicated directory for the write-ahead log (WAL). The default is "
             "member/wal in the data directory."},
    {.name = "snapshot-count",
     .value = Into(&member::Options::snapshot_count),
     .help = "Number of applied Raft entries after which the WAL is truncated. It is truncated "
             "earlier if the entries are large, but never before the store has been flushed to "
             "disk, which can take a minute."},
    {.name = "snapshot-catchup-entries",
     .value = Into(&member::Options::snapshot_catchup_entries),
     .help = "Number of Raft entries to keep so that a slow follower can catch up without a "
             "snapshot. Unless this is lowered, the member also keeps as many bytes of entries as "
             "its store has. They normally take at most half of the space that --max-wals allows."},
    {.name = "max-snapshots",
     .value = Discard<uint64_t>(5),
     .no_effect = "snapshots are not kept as files",
     .deprecation = "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."},
    {.name = "max-wals",
     .value = Into(&member::Options::max_wals),
     .help = "Number of 64 MB WAL segments to keep, even if the store no longer needs them. 0 "
             "keeps all segments. Fewer are kept while disk space is short."},
    {.name = "heartbeat-interval",
     .value = Count<std::chrono::milliseconds>("milliseconds", &member::Options::heartbeat),
     .help = "Time between the leader's heartbeats, in milliseconds."},
    {.name = "election-timeout",
     .value = Count<std::chrono::milliseconds>("milliseconds", &member::Options::election_timeout),
     .help = "Time without a heartbeat after which a follower starts an election, in "
             "milliseconds. It must be at least five times --heartbeat-interval and at most "
             "50000."},
    {.name = "initial-election-tick-advance",
     .value = Into(&member::Options::initial_election_tick_advance),
     .help = "Shorten the first election timeout after startup, so that the cluster elects a "
             "leader sooner."},
    {.name = "member-address",
     .value = Into(&Config::member_address),
     .help = "HOST or HOST:PORT at which clients reach this member. Other members use the next "
             "port, and the default ports are 2379 and 2380. It sets the listen and advertise "
             "URLs that are not given. With a host name, the member listens on 0.0.0.0. "
             "Any address but a loopback address needs certificates, as from --certs-dir."},
    {.name = "member-address-without-tls",
     .value = Into(&Config::member_address_without_tls),
     .help = "Let --member-address open ports to the network without TLS. Whoever reaches them can "
             "read and change all data."},
    {.name = "listen-peer-urls",
     .value = Urls(&Config::listen_peer_urls),
     .help = "Comma-separated URLs on which to listen for other members."},
    {.name = "listen-client-urls",
     .value = Urls(&Config::listen_client_urls),
     .help = "Comma-separated URLs on which to listen for gRPC and HTTP clients. Setting this "
             "flag also requires --advertise-client-urls."},
    {.name = "listen-client-http-urls",
     .value = Urls(&Config::listen_client_http_urls),
     .help = "Comma-separated URLs on which to listen for HTTP clients. If this flag is set, "
             "--listen-client-urls serves only gRPC."},
    {.name = "listen-metrics-urls",
     .value = Urls(&Config::listen_metrics_urls),
     .help = "Comma-separated additional URLs that serve /metrics and the health endpoints."},
    {.name = "quota-backend-bytes",
     .value = Bytes(Into(&member::Options::quota_backend_bytes)),
     .help = "Size of the store, in bytes, at which the member raises the NOSPACE alarm and "
             "rejects writes. 0 means 2 GiB, and a negative value disables the quota."},
    {.name = "backend-bbolt-freelist-type",
     .value = Discard<std::string>("map"),
     .no_effect = "Mainstay does not use bbolt"},
    {.name = "backend-batch-interval",
     .value = Discard<Config::Ns>(),
     .no_effect = "the store is written after each batch of applied entries"},
    {.name = "backend-batch-limit",
     .value = Discard<int64_t>(),
     .no_effect = "the store is written after each batch of applied entries"},
    {.name = "max-txn-ops",
     .value = Into(&api::ServicesOptions::txn_ops_max),
     .help = "Maximum number of operations in one transaction."},
    {.name = "max-request-bytes",
     .value = Bytes(Into(&member::Options::max_request_bytes)),
     .help = "Maximum size of a client request, in bytes."},
    {.name = "memory-limit-bytes",
     .value = Bytes(Into(&Config::memory_limit_bytes)),
     .help = "Memory, in bytes, from which the sizes of caches and queues are derived. 0 means the "
             "limit of the cgroup, or else the memory of the host."},
    {.name = "max-client-memory-bytes",
     .value = Bytes(Into(&Config::client_memory_bytes)),
     .help = "Memory limit, in bytes, for the requests and unsent responses of all clients. One "
             "connection may use half of it. The limit is raised if it would not hold 16 requests "
             "of the maximum size. 0 means a quarter of the memory, up to 512 MiB."},
    {.name = "max-concurrent-streams",
     .value = ReadWith(Into(&net::ServerOptions::max_concurrent_streams), SetStreams),
     .help = "Maximum number of concurrent HTTP/2 streams on one client connection."},
    {.name = "grpc-keepalive-min-time",
     .value = Into(&net::ServerOptions::ping_min_interval),
     .help = "Minimum time that a client must wait between keepalive pings. A client that keeps "
             "pinging faster is disconnected."},
    {.name = "grpc-keepalive-interval",
     .value = Into(&net::ServerOptions::keepalive_interval),
     .help = "Time after which the server pings a silent client connection. 0 disables these "
             "pings."},
    {.name = "grpc-keepalive-timeout",
     .value = Into(&net::ServerOptions::keepalive_timeout),
     .help = "Time to wait for the response to a keepalive ping before closing the connection. 0 "
             "disables these pings."},
    {.name = "socket-reuse-port",
     .value = Into(&net::ServerOptions::reuse_port),
     .help = "Set SO_REUSEPORT on listening sockets, so that several processes can bind the same "
             "port."},
    {.name = "socket-reuse-address",
     .value = Discard<bool>(),
     .no_effect = "listeners always set SO_REUSEADDR"},
    {.name = "raft-read-timeout",
     .value = Into(&Config::raft_read_timeout),
     .help = "Read timeout of connections between members. A value below 5s is raised to 5s."},
    {.name = "raft-write-timeout",
     .value = Into(&Config::raft_write_timeout),
     .help = "Write timeout of connections between members. A value below 5s is raised to 5s."},
    {.name = "memory-mlock",
     .value = Into(&Config::memory_mlock),
     .help = "Lock the process's memory pages in RAM as they are used, so that they are never "
             "swapped out. This needs CAP_IPC_LOCK or 'ulimit -l unlimited'."},
    {.name = "enable-grpc-gateway",
     .value = Into(&http::FrontOptions::gateway),
     .help = "Serve the gRPC API as JSON over HTTP under /v3/."},
    {.name = "feature-gates",
     .value = {FlagValue::Type::kText, SetGates, ShowGates, false,
               "Name=true or Name=false, separated by commas; --help lists the names"},
     .help = "Comma-separated Name=true or Name=false pairs that turn optional features on or "
             "off. Only InitialCorruptCheck, CompactHashCheck, LeaseCheckpoint and "
             "SetMemberLocalAddr have an effect."},
};

const FlagRow kShadowFlags[] = {
    {.name = "shadow",
     .value = Urls(&shadow::Settings::urls),
     .help = "Comma-separated client URLs of an etcd cluster. The process keeps a copy of that "
             "cluster as a client that only reads, and serves it on the socket shadow.sock in "
             "--data-dir. See docs/shadow.md."},
    {.name = "cacert",
     .value = Into(&shadow::Settings::ca_file),
     .help = "Path of the CA certificates with which a shadow verifies etcd. Like the next five "
             "flags and --certs-dir, it works as in mainstayctl, also through its ETCDCTL_ "
             "variable."},
    {.name = "cert",
     .value = Into(&shadow::Settings::cert_file),
     .help = "Path of the client certificate that a shadow presents to etcd."},
    {.name = "key",
     .value = Into(&shadow::Settings::key_file),
     .help = "Path of the private key for --cert."},
    {.name = "insecure-skip-tls-verify",
     .value = Into(&shadow::Settings::skip_verify),
     .help = "Let a shadow accept any certificate from etcd. This is insecure."},
    {.name = "user",
     .value = ShowWith(Into(&shadow::Settings::user), ShowShadowUser),
     .help = "The user as which a shadow logs in to etcd, as name or name:password. It needs the "
             "root role."},
    {.name = "password",
     .value = ShowWith(Into(&shadow::Settings::password), ShowShadowPassword),
     .help = "Password of --user."},
};

const FlagRow kClusteringFlags[] = {
    {.name = "join",
     .value = Urls(&Config::join_urls),
     .help = "Comma-separated client URLs of a running cluster. A member without data adds itself "
             "as a learner, and a learner promotes itself when it has caught up. A voter ignores "
             "the flag. It takes precedence over --initial-cluster."},
    {.name = "replace",
     .value = Into(&Config::replace),
     .help = "Name or ID of a dead member that --join removes before it adds this member."},
    {.name = "replace-wait",
     .value = Into(&Config::replace_wait),
     .help = "How long the member in --replace must stay down before it is removed."},
    {.name = "join-credentials-file",
     .value = Into(&Config::join_credentials_file),
     .help = "Path of a file with NAME:PASSWORD of a user with the root role. --join needs it if "
             "the cluster has authentication enabled."},
    {.name = "initial-advertise-peer-urls",
     .value = Urls(&Config::initial_advertise_peer_urls),
     .help = "Comma-separated URLs at which other members reach this member. They are stored at "
             "the first startup; change them later with 'mainstayctl member update'."},
    {.name = "initial-cluster",
     .value = Into(&Config::initial_cluster),
     .help = "The members of the cluster, as name=peer-url,name=peer-url. It is used only at the "
             "first startup."},
    {.name = "initial-cluster-state",
     .value = OneOf(&Config::initial_cluster_state, {"new", "existing"}, "invalid value"),
     .help = "At the first startup, 'new' creates a cluster and 'existing' joins a running "
             "cluster."},
    {.name = "initial-cluster-token",
     .value = Into(&member::Options::initial_cluster_token),
     .help = "A name for the new cluster that goes into its cluster and member IDs, so that two "
             "clusters with the same URLs do not mix. It is used only at the first startup."},
    {.name = "advertise-client-urls",
     .value = Urls(&member::Options::advertise_client_urls),
     .help = "Comma-separated URLs at which clients reach this member. They appear in the member "
             "list."},
    {.name = "discovery-endpoints",
     .value = Into(&Config::discovery_endpoints),
     .help = "Comma-separated endpoints of an existing cluster through which the members of a new "
             "cluster find each other. Setting this flag also requires --discovery-token."},
    {.name = "discovery-token",
     .value = Into(&Config::discovery_token),
     .help = "Token that identifies the new cluster in the discovery cluster."},
    {.name = "discovery-dial-timeout",
     .value = Discard<Config::Ns>(std::chrono::seconds(2)),
     .no_effect = "discovery requests are bounded by --discovery-request-timeout"},
    {.name = "discovery-request-timeout",
     .value = Into(&Config::discovery_request_timeout),
     .help = "Timeout of each request to the discovery cluster."},
    {.name = "discovery-keepalive-time",
     .value = Discard<Config::Ns>(std::chrono::seconds(2)),
     .no_effect = "discovery requests are bounded by --discovery-request-timeout"},
    {.name = "discovery-keepalive-timeout",
     .value = Discard<Config::Ns>(std::chrono::seconds(6)),
     .no_effect = "discovery requests are bounded by --discovery-request-timeout"},
    {.name = "discovery-insecure-transport",
     .value = Into(&Config::discovery_insecure_transport),
     .help = "Connect to the discovery cluster without TLS, unless an endpoint is an https URL or "
             "--discovery-cert or --discovery-cacert is set."},
    {.name = "discovery-insecure-skip-tls-verify",
     .value = Into(&Config::discovery_insecure_skip_tls_verify),
     .help = "Do not verify the discovery cluster's server certificate. This is insecure."},
    {.name = "discovery-cert",
     .value = Into(&Config::discovery_cert),
     .help = "Path of the client certificate to present to the discovery cluster."},
    {.name = "discovery-key",
     .value = Into(&Config::discovery_key),
     .help = "Path of the private key for --discovery-cert."},
    {.name = "discovery-cacert",
     .value = Into(&Config::discovery_cacert),
     .help = "Path of the CA certificates with which to verify the discovery cluster."},
    {.name = "discovery-user",
     .value = ShowWith(Into(&Config::discovery_user), ShowDiscoveryUser),
     .help = "User name for the discovery cluster, as user or user:password."},
    {.name = "discovery-password",
     .value = ShowWith(Into(&Config::discovery_password), ShowDiscoveryPassword),
     .help = "Password of --discovery-user."},
    {.name = "discovery-srv",
     .value = Into(&Config::discovery_srv),
     .help = "DNS domain whose SRV records list the members of a new cluster."},
    {.name = "discovery-srv-name",
     .value = Into(&Config::discovery_srv_name),
     .help = "Suffix for the service names that --discovery-srv looks up, as in "
             "_etcd-server-ssl-SUFFIX. It lets several clusters share a domain."},
    {.name = "discovery-fallback",
     .value = OneOf(&Config::discovery_fallback, {"exit", "proxy"}, ""),
     .no_effect = "the process always exits if discovery fails"},
    {.name = "strict-reconfig-check",
     .value = Into(&member::Options::strict_reconfig_check),
     .help = "Reject membership changes that would leave too few healthy members for a quorum."},
    {.name = "pre-vote",
     .value = Into(&member::Options::pre_vote),
     .help = "Use Raft's pre-vote phase, which keeps a member that rejoins after a partition from "
             "disrupting the leader."},
    {.name = "auto-compaction-mode",
     .value = Into(&Config::auto_compaction_mode),
     .help = "How to interpret --auto-compaction-retention: 'periodic' for a duration, or "
             "'revision' for a number of revisions."},
    {.name = "auto-compaction-retention",
     .value = Into(&Config::auto_compaction_retention),
     .help = "How much history automatic compaction keeps. In periodic mode it is a duration such "
             "as 30m, or a number of hours. In revision mode it is a number of revisions. 0 "
             "disables automatic compaction."},
    // The next two flags belong to etcd 3.5. They are accepted because many systemd units and
    // manifests still set them.
    {.name = "enable-v2", .value = Discard<bool>(), .no_effect = "there is no v2 API"},
    {.name = "proxy",
     .value = Expecting("off", ReadWith(Discard<std::string>("off"), CheckProxyIsOff)),
     .no_effect = "there is no v2 proxy"},
    {.name = "v2-deprecation",
     .value = OneOf(&Config::v2_deprecation,
                    {"write-only", "write-only-skip-check", "write-only-drop-data", "gone"},
                    ""),
     .help = "Set to 'write-only-skip-check' to take over an etcd data directory that still has "
             "v2 keys, which are not carried over. With any other value, such a takeover fails.",
     .deprecation = "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default "
                    "value is enforced, ignoring user input."},
};

const FlagRow kSecurityFlags[] = {
    {.name = "certs-dir",
     .value = Into(&Config::certs_dir),
     .help =
         "Directory from 'mainstayutl cert member'. It turns on mutual TLS for clients and "
         "peers, by setting the certificate, key, CA and allowed-name flags that are not given."},
    {.name = "cert-file",
     .value = Into(&Config::client_tls, &TlsConfig::cert_file),
     .help = "Path of the TLS server certificate for client connections."},
    {.name = "key-file",
     .value = Into(&Config::client_tls, &TlsConfig::key_file),
     .help = "Path of the private key for --cert-file."},
    {.name = "client-cert-file",
     .value = Into(&Config::client_tls, &TlsConfig::client_cert_file),
     .help = "Path of the client certificate that --join presents. The default is --cert-file."},
    {.name = "client-key-file",
     .value = Into(&Config::client_tls, &TlsConfig::client_key_file),
     .help = "Path of the private key for --client-cert-file."},
    {.name = "client-cert-auth",
     .value = Into(&Config::client_tls, &TlsConfig::client_cert_auth),
     .help = "Require clients to present a certificate. If authentication is enabled, the "
             "certificate's common name identifies the user."},
    {.name = "trusted-ca-file",
     .value = Into(&Config::client_tls, &TlsConfig::trusted_ca_file),
     .help = "Path of the CA certificates with which to verify client certificates. Setting it "
             "makes client certificates mandatory, even without --client-cert-auth."},
    {.name = "client-crl-file",
     .value = Into(&Config::client_tls, &TlsConfig::crl_file),
     .help = "Path of the revocation list for client certificates, in DER or PEM format."},
    {.name = "client-cert-allowed-hostname",
     .value = Into(&Config::client_tls, &TlsConfig::allowed_hostname),
     .help = "Comma-separated host names or IP addresses. A client certificate must be valid for "
             "one of them."},
    {.name = "auto-tls",
     .value = Into(&Config::client_tls, &TlsConfig::auto_tls),
     .help = "Generate and use a self-signed certificate for client connections if --cert-file is "
             "not set."},
    {.name = "peer-cert-file",
     .value = Into(&Config::peer_tls, &TlsConfig::cert_file),
     .help = "Path of the TLS certificate for connections between members. It is used for "
             "outgoing connections too, unless --peer-client-cert-file is set."},
    {.name = "peer-key-file",
     .value = Into(&Config::peer_tls, &TlsConfig::key_file),
     .help = "Path of the private key for --peer-cert-file."},
    {.name = "peer-client-cert-file",
     .value = Into(&Config::peer_tls, &TlsConfig::client_cert_file),
     .help = "Path of a separate TLS certificate for outgoing connections to other members."},
    {.name = "peer-client-key-file",
     .value = Into(&Config::peer_tls, &TlsConfig::client_key_file),
     .help = "Path of the private key for --peer-client-cert-file."},
    {.name = "peer-client-cert-auth",
     .value = Into(&Config::peer_tls, &TlsConfig::client_cert_auth),
     .help = "Require other members to present a certificate when they connect."},
    {.name = "peer-trusted-ca-file",
     .value = Into(&Config::peer_tls, &TlsConfig::trusted_ca_file),
     .help = "Path of the CA certificates with which to verify other members. Setting it makes "
             "peer certificates mandatory, even without --peer-client-cert-auth."},
    {.name = "peer-crl-file",
     .value = Into(&Config::peer_tls, &TlsConfig::crl_file),
     .help = "Path of the revocation list for peer certificates, in DER or PEM format."},
    {.name = "peer-cert-allowed-cn",
     .value = Into(&Config::peer_tls, &TlsConfig::allowed_cn),
     .help = "Comma-separated common names. A peer certificate must have one of them."},
    {.name = "peer-cert-allowed-hostname",
     .value = Into(&Config::peer_tls, &TlsConfig::allowed_hostname),
     .help = "Comma-separated host names or IP addresses. A peer certificate must be valid for "
             "one of them."},
    {.name = "peer-auto-tls",
     .value = Into(&Config::peer_tls, &TlsConfig::auto_tls),
     .help = "Generate and use a self-signed certificate for connections between members if "
             "--peer-cert-file is not set. Members then do not verify each other's certificates."},
    {.name = "peer-skip-client-san-verification",
     .value = Into(&Config::peer_tls, &TlsConfig::skip_client_san_verification),
     .help = "Do not check that a connecting member's IP address matches the subject alternative "
             "names in its certificate."},
    {.name = "self-signed-cert-validity",
     .value = Expecting("a number of years without a unit, such as 1",
                        Into(&Config::self_signed_cert_validity_years)),
     .help = "Validity, in years, of the certificates that --auto-tls and --peer-auto-tls "
             "generate."},
    {.name = "cipher-suites",
     .value = Into(&Config::cipher_suites),
     .help = "Comma-separated TLS 1.2 cipher suites to allow for clients and members. The order "
             "does not matter."},
    {.name = "tls-min-version",
     .value = Into(&Config::tls_min_version),
     .help = "Minimum TLS version: TLS1.2 or TLS1.3."},
    {.name = "tls-max-version",
     .value = Into(&Config::tls_max_version),
     .help = "Maximum TLS version: TLS1.2 or TLS1.3. The default is the newest supported version."},
    {.name = "cors",
     .value = Expecting("*, or URLs separated by commas",
                        ReadWith(Into(&http::FrontOptions::cors), SetCors)),
     .help = "Comma-separated origins from which browsers may call the HTTP API (CORS), or * for "
             "any origin."},
    {.name = "host-whitelist",
     .value = Into(&http::FrontOptions::host_whitelist),
     .help = "Comma-separated host names to accept in the Host header of HTTP requests without "
             "TLS, or * for any. This protects against DNS rebinding."},
};

const FlagRow kAuthFlags[] = {
    {.name = "auth-token",
     .value = Into(&Config::auth_token),
     .help = "Type of authentication tokens: 'simple', or 'jwt' with options, as in "
             "jwt,pub-key=PATH,priv-key=PATH,sign-method=RS256,ttl=5m."},
    {.name = "bcrypt-cost",
     .value = Into(&member::Options::bcrypt_cost),
     .help = "The bcrypt cost factor for hashing passwords, from 4 to 31."},
    {.name = "auth-token-ttl",
     .value = Count<std::chrono::seconds>("seconds", &member::Options::simple_token_ttl),
     .help = "Time in seconds after which an unused simple token expires."},
};

const FlagRow kMonitoringFlags[] = {
    {.name = "enable-pprof",
     .value = Into(&http::FrontOptions::profiles),
     .help = "Serve CPU and heap profiles under /debug/pprof/. --log-level debug also enables "
             "them."},
    {.name = "metrics",
     .value = Into(&Config::metrics),
     .help = "Level of detail of the metrics: 'basic', or 'extensive' to add latency histograms "
             "for gRPC requests."},
    {.name = "logger",
     .value = Into(&Config::logger),
     .help = "The logger implementation. The flag exists for compatibility with etcd and accepts "
             "only 'zap'."},
    {.name = "log-outputs",
     .value = Into(&Config::log_outputs),
     .help = "Comma-separated destinations of the server log: 'stderr', 'stdout', "
             "'systemd/journal' or file paths. 'default' means stderr."},
    {.name = "log-level",
     .value = Into(&Config::log_level),
     .help = "Minimum level of the messages to log: debug, info, warn, error, panic or fatal."},
    {.name = "log-format",
     .value = Into(&Config::log_format),
     .help = "Format of the server log: 'json' or 'console'."},
    {.name = "enable-log-rotation",
     .value = Into(&Config::enable_log_rotation),
     .help = "Rotate the server log file as --log-rotation-config-json specifies. --log-outputs "
             "must name exactly one file."},
    {.name = "log-rotation-config-json",
     .value = Into(&Config::log_rotation_config_json),
     .help = "Log rotation settings as a JSON object: maxsize (MiB per file), maxage (days to "
             "keep rotated files), maxbackups (number of rotated files), localtime and compress. "
             "A maxage or maxbackups of 0 means no limit."},
    {.name = "warning-apply-duration",
     .value = Into(&member::Options::warning_apply_duration),
     .help = "Log a warning if applying an entry or executing a read takes longer than this."},
    {.name = "warning-unary-request-duration",
     .value = Into(&api::RequestLogOptions::slow_request),
     .help = "Log a warning if a unary request takes longer than this."},
    {.name = "client-cost-log-interval",
     .value = Into(&api::RequestLogOptions::cost_interval),
     .help = "Interval at which to log the clients that cause the most load, from 1s to 24h. 0 "
             "disables this log line."},
};

const FlagRow kAuditFlags[] = {
    {.name = "audit-log-file",
     .value = Into(&Config::audit_log_file),
     .help = "Record each client request as a line of JSON in this file, without values."},
    {.name = "audit-log-exclude-users",
     .value = Into(&Config::audit_log_excluded_users),
     .help =
         "Comma-separated users or certificate common names, such as that of the Kubernetes API "
         "server. Their requests for keys and leases are recorded only if they are refused."},
    {.name = "audit-log-rotation-config-json",
     .value = Into(&Config::audit_log_rotation_json),
     .help = "Rotation of the audit log, in the format of --log-rotation-config-json."},
};

const FlagRow kTracingFlags[] = {
    {.name = "enable-distributed-tracing",
     .value = Into(&Config::tracing_enabled),
     .help = "Export OpenTelemetry spans for client requests."},
    {.name = "distributed-tracing-address",
     .value = Into(&Config::tracing_address),
     .help = "HOST:PORT of the collector, which must accept OTLP over gRPC without TLS."},
    {.name = "distributed-tracing-service-name",
     .value = Into(&Config::tracing_service_name),
     .help = "The service.name of the spans. Use the same name on all members."},
    {.name = "distributed-tracing-instance-id",
     .value = Into(&Config::tracing_instance_id),
     .help = "The service.instance.id of the spans. Use a different ID on each member."},
    {.name = "distributed-tracing-sampling-rate",
     .value = Into(&Config::tracing_sampling_rate),
     .help = "How many of a million requests without a trace context are traced. A request with a "
             "trace context is traced if its client has sampled it."},
};

const FlagRow kFeatureFlags[] = {
    {.name = "corrupt-check-time",
     .value = Into(&member::Options::corrupt_check_time),
     .help = "Interval at which the leader compares the hashes of the members' stores to detect "
             "corruption. 0 disables this check. On a shadow, it is the least time between two "
             "requests that make etcd read its whole database, for a hash or for changed users, "
             "and 0 means one hour."},
    {.name = "compact-hash-check-time",
     .value = Into(&member::Options::compact_hash_check_time),
     .help =
         "Interval at which the leader compares the hashes that the members computed at "
         "recent compactions. It needs the feature gate CompactHashCheck. A shadow compares these "
         "hashes and its users with etcd's at this interval."},
    {.name = "compaction-batch-limit",
     .value = Into(&member::Options::compaction_batch_limit),
     .help = "Number of revisions that a compaction deletes between two pauses."},
    {.name = "compaction-sleep-interval",
     .value = Into(&member::Options::compaction_sleep_interval),
     .help = "Minimum pause between two batches of a compaction. With 0, the compaction paces "
             "itself."},
    {.name = "emergency-compaction",
     .value = Into(&member::Options::emergency_compaction),
     .help = "Compact the oldest history when writes are about to be refused for lack of space. "
             "Unless the flag is set explicitly, this happens only if a client compacts the store "
             "or the backups have that history, and never with --auto-compaction-retention."},
    {.name = "emergency-compaction-retention",
     .value = Into(&member::Options::emergency_retention),
     .help = "Recent history that an emergency compaction always keeps, from 1s to 1h."},
    {.name = "protected-prefixes",
     .value = Into(&member::Options::protected_prefixes),
     .help = "Comma-separated key prefixes whose writes go first under overload and keep working "
             "when the store is full. A * stands for one directory. The leases of Kubernetes are "
             "always protected."},
    {.name = "watch-progress-notify-interval",
     .value = Into(&member::Options::watch_progress_interval),
     .help = "Interval between progress notifications to idle watchers that request them. 0 means "
             "10m, and the minimum is 100ms."},
    {.name = "watch-follow-up-notifications",
     .value = Into(&member::Options::watch_follow_ups),
     .help = "After a progress request, report new revisions to the watch stream when its client "
             "may be waiting for them. This speeds up consistent reads in Kubernetes. With false, "
             "only the request gets a response, as in etcd."},
    {.name = "downgrade-check-time",
     .value = Discard<Config::Ns>(std::chrono::seconds(5)),
     .no_effect = "versions are checked at a fixed interval"},
    {.name = "bootstrap-defrag-threshold-megabytes",
     .value = Expecting("a number of megabytes without a unit, such as 100",
                        Into(&Config::bootstrap_defrag_threshold_mib)),
     .help = "Defragment in the background at startup if that would free at least this many "
             "megabytes. 0 disables it."},
    {.name = "max-learners",
     .value = Into(&member::Options::learners_max),
     .help = "Maximum number of learners in the cluster."},
};

const FlagRow kBackupFlags[] = {
    {.name = "backup-to",
     .value = ShowWith(Into(&backup::Settings::url),
                       [](const Config& c) { return backup::PrintableUrl(c.backups); }),
     .help = "Enable backups and write them to this URL: file:///directory or s3://bucket/prefix. "
             "It needs --backup-key-file or --backup-unencrypted. "
             "An S3 URL accepts the query parameters endpoint=URL, region=NAME, ca-file=PATH, "
             "addressing=path|virtual, sse=AES256|aws:kms|aws:kms:dsse and sse-kms-key-id=KEY."},
    {.name = "backup-every",
     .value = Into(&backup::Settings::every),
     .help = "Interval between full backups."},
    {.name = "backup-keep",
     .value = Into(&backup::Settings::keep),
     .help = "Which full backups to keep. '24h 7d 4w' keeps the last backup of each of the latest "
             "24 hours, 7 days and 4 weeks. The units are s, m, h, d and w."},
    {.name = "backup-log-every",
     .value = Into(&backup::Settings::log_every),
     .help = "Interval at which new WAL entries are archived to the backup target. Losing the "
             "whole cluster loses about this much of the latest writes."},
    {.name = "backup-keep-log",
     .value = Into(&backup::Settings::keep_log),
     .help = "How long to keep the archived WAL, which is how far back a point-in-time restore "
             "can go. The units are s, m, h, d and w. 0 disables WAL archiving."},
    {.name = "backup-index",
     .value = Into(&backup::Settings::index),
     .help = "Keep an index of the archived WAL on the backup target, so that questions about the "
             "past need no replay. It has a compressed copy of every written value."},
    {.name = "backup-timeout",
     .value = Into(&backup::Settings::timeout),
     .help = "Time limit for writing and verifying one full backup."},
    {.name = "backup-key-file",
     .value = Into(&backup::Settings::key_file),
     .help = "Path of a file with the key that encrypts backups, as generated by 'openssl rand "
             "-hex 32'. Further lines may hold older keys, which are used only for reading."},
    {.name = "backup-unencrypted",
     .value = Into(&backup::Settings::unencrypted),
     .help = "Allow backups without --backup-key-file. Whoever can read the target can then read "
             "all data. Backups that have had a key are never continued without one."},
    {.name = "backup-credentials-file",
     .value = Into(&backup::Settings::credentials_file),
     .help = "Path of a file with S3 credentials, in the format of ~/.aws/credentials. The "
             "default is the AWS credential chain: the AWS_* environment variables, the AWS "
             "profile, a web identity, the container's role or the EC2 instance's role."},
};

const FlagRow kUnsafeFlags[] = {
    {.name = "force-new-cluster",
     .value = Into(&member::Options::force_new_cluster),
     .help = "Remove all other members and start a one-member cluster from this member's data. "
             "The flag is refused while the other members have a quorum, and is ignored if the "
             "previous start had it too."},
    {.name = "force-new-cluster-despite-quorum",
     .value = Into(&member::Options::force_despite_quorum),
     .help = "Carry out --force-new-cluster, or the first start after a restore, although the "
             "other members have a quorum. Those that find this member at its peer URL within ten "
             "seconds stop, and the writes that only they have are lost."},
    {.name = "force-new-cluster-always",
     .value = Into(&member::Options::force_always),
     .help = "Carry out --force-new-cluster even if the previous start had it too. This is meant "
             "for a cluster manager that decides anew at every start."},
    {.name = "raise-cluster-version",
     .value = Into(&member::Options::raise_cluster_version),
     .help = "Let this member, as leader, raise a cluster version of 3.5 or 3.6 once all members "
             "support a newer one. Members that run the older etcd can then no longer rejoin."},
    {.name = "unsafe-no-fsync",
     .value = Into(&member::Options::unsafe_no_fsync),
     .help = "Acknowledge writes without syncing them to disk. Acknowledged writes can be lost if "
             "the machine crashes."},
};

const FlagRow kOtherFlags[] = {
    {.name = "config-file",
     .value = Into(&Config::config_file),
     .help = "Path of a YAML configuration file. If it is set, all other flags and environment "
             "variables are ignored."},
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
    add("Audit log", kAuditFlags);
    add("Tracing", kTracingFlags);
    add("Features", kFeatureFlags);
    add("Backups", kBackupFlags);
    add("Shadow", kShadowFlags);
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
      // etcd logs these two flags as durations, although they are given in milliseconds.
      line.Duration(row.name, std::chrono::milliseconds(GoParseInt(text, 10).value));
    } else if (row.is_switch() || row.value.type == FlagValue::Type::kNumber) {
      line.Raw(row.name, text);
    } else if (row.value.is_list) {
      line.Strings(row.name, text.empty() ? std::vector<std::string>() : SplitComma(text));
    } else {
      line.Str(row.name, text);
    }
  }
}

}  // namespace mainstay::cmd
