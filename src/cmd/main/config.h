// Config: what an operator may set, by flag, environment variable or file, with etcd 3.7's names,
// defaults and errors (docs/operations.md).
//
// Role        Filled by ParseCommandLine() and checked by Validate(). Constant afterwards.
// Errors      ParseOutcome carries the text and exit code with which etcd ends.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/http/front.h"
#include "api/rpc/services.h"
#include "member/backup/settings.h"
#include "member/state/options.h"
#include "net/server/server.h"

namespace mainstay::main {

struct TlsConfig {
  std::string cert_file, key_file, client_cert_file, client_key_file, trusted_ca_file, crl_file;
  bool client_cert_auth = false;
  bool auto_tls = false;
  bool skip_client_san_verification = false;
  std::vector<std::string> allowed_cn, allowed_hostname;
  bool empty() const { return cert_file.empty() && key_file.empty(); }
};

struct Config {
  using Ns = std::chrono::nanoseconds;

  // Flags that a part takes unchanged land in its options directly.
  server::Options member;
  net::ServerOptions listeners;
  rpc::ServicesOptions services{.log = {.cost_interval = std::chrono::minutes(1)}};
  http::FrontOptions front{};
  backup::Settings backups;

  // Member
  std::string name = "default";
  std::string data_dir, wal_dir;
  uint64_t heartbeat_ms = 100, election_ms = 1000;
  std::vector<std::string> listen_peer_urls{"http://localhost:2380"};
  std::vector<std::string> listen_client_urls{"http://localhost:2379"};
  std::vector<std::string> listen_client_http_urls, listen_metrics_urls, listen_migration_urls;
  Ns raft_read_timeout = std::chrono::seconds(5), raft_write_timeout = std::chrono::seconds(5);
  bool memory_mlock = false;
  uint32_t bootstrap_defrag_threshold_mib = 0;
  std::map<std::string, bool> feature_gates;

  // Clustering
  std::vector<std::string> initial_advertise_peer_urls{"http://localhost:2380"};
  std::string initial_cluster = "default=http://localhost:2380";
  std::string initial_cluster_state = "new";
  std::string initial_cluster_token = "etcd-cluster";
  std::vector<std::string> advertise_client_urls{"http://localhost:2379"};
  std::vector<std::string> discovery_endpoints;
  std::string discovery_token, discovery_cert, discovery_key, discovery_cacert, discovery_user,
      discovery_password, discovery_srv, discovery_srv_name, discovery_fallback = "exit";
  Ns discovery_request_timeout = std::chrono::seconds(5);
  bool discovery_insecure_transport = true, discovery_insecure_skip_tls_verify = false;
  std::string auto_compaction_mode = "periodic";
  std::string auto_compaction_retention = "0";
  std::string v2_deprecation = "write-only";

  // Security
  TlsConfig client_tls, peer_tls;
  uint64_t self_signed_cert_validity_years = 1;
  std::vector<std::string> cipher_suites;
  std::string tls_min_version = "TLS1.2", tls_max_version;

  // Auth, monitoring, logging
  std::string auth_token = "simple";
  uint64_t bcrypt_cost = 10;
  uint64_t auth_token_ttl_s = 300;
  std::string metrics = "basic";
  std::string logger = "zap";
  std::vector<std::string> log_outputs{"default"};
  std::string log_level = "info", log_format = "json";
  bool enable_log_rotation = false;
  std::string log_rotation_config_json =
      R"({"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false})";

  // Unsafe switches
  bool force_new_cluster = false;

  std::string config_file;

  // Which flags were set by the command line or the environment (names as in flags).
  std::map<std::string, bool> set;
  bool was_set(const std::string& flag) const { return set.contains(flag); }
  // True if a client or metrics URL is https or unixs.
  bool serves_client_tls() const;
  bool skips_v2_check() const { return v2_deprecation == "write-only-skip-check"; }
  bool gate(const std::string& name) const;
};

// What to tell the operator and with which code to end, or a configuration to go on with.
struct ParseOutcome {
  std::optional<int> exit_code;  // nullopt: run
  std::string to_stdout, to_stderr;
  Config config;
  // Log lines that belong at the head of the run: level, message, key-value pairs.
  struct Note {
    bool warn = false;
    std::string message;
    std::vector<std::pair<std::string, std::string>> fields;
  };
  std::vector<Note> notes;
};

// `environment`: "ETCD_X=value" strings. Reads the configuration file when one is named.
ParseOutcome ParseCommandLine(const std::vector<std::string>& args,
                              const std::vector<std::string>& environment);

// The first broken rule in etcd's words, or empty. May fill in what depends on other settings.
std::string Validate(Config* config, std::vector<ParseOutcome::Note>* notes);

// Reads the YAML file. Returns nothing, or what is wrong. Each unknown key adds a warning.
std::string LoadConfigFile(const std::string& path,
                           Config* config,
                           std::vector<ParseOutcome::Note>* notes);

// Splits at commas and trims each item.
std::vector<std::string> SplitComma(std::string_view text);
// Trims, checks, sorts. Empty or the error.
std::string ParseUrls(std::string_view text, std::vector<std::string>* urls);
// Empty or the error; unknown gates are refused.
std::string ParseFeatureGates(std::string_view text, std::map<std::string, bool>* gates);

struct FeatureGate {
  std::string_view name;
  bool on_by_default;
  std::string_view stage;
  std::string_view no_effect{};  // why the gate does nothing here; empty if it works
};
const std::vector<FeatureGate>& KnownFeatureGates();

}  // namespace mainstay::main
