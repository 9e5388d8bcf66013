#include "cmd/session/session.h"

#include <fmt/format.h>
#include <termios.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <iostream>
#include <set>

#include "absl/strings/ascii.h"

#include "base/common/json_writer.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/common/time_text.h"
#include "base/common/variables.h"
#include "base/env/certs_dir.h"
#include "client/grpc_setup.h"
#include "cmd/cli/discovery.h"
#include "cmd/session/diagnosis.h"
#include "cmd/session/grpc_log.h"

extern char** environ;  // NOLINT(readability-redundant-declaration): POSIX requires declaring it

namespace mainstay::cmd {
namespace {

constexpr std::string_view kPrefix = "ETCDCTL_";

std::string EnvironmentName(std::string_view flag) {
  return VariableWithPrefix(std::string(kPrefix), flag);
}

// Prints a JSON log line to stderr, in the format of etcdctl's logger. `fields` is a JSON object
// with additional fields.
void PrintLogLine(std::string_view level,
                  std::string_view caller,
                  std::string_view message,
                  std::string_view fields) {
  const WallTime now = std::chrono::system_clock::now().time_since_epoch();
  JsonWriter line = JsonObject(JsonEscapes::kMarshal);
  line.Add("level", level)
      .Add("ts", FormatWallTime(kRfc3339Micros, now))
      .Add("caller", caller)
      .Add("msg", message);
  Err(line.AddFieldsOf(fields).Finish() + "\n");
}

std::string VariableField(std::string_view variable) {
  return JsonObject(JsonEscapes::kMarshal).Add("environment-variable", variable).Finish();
}

// Prints a warning with the reason when an endpoint cannot be reached, at most once for each
// endpoint.
//
// This class also receives the gRPC library's log messages. It does not print them, because gRPC
// logs harmless events as errors. It only remembers the latest TLS error and adds it to the
// warning, because gRPC reports TLS errors nowhere else.
class ConnectionLog {
 public:
  static void OnGrpcLog(std::string_view text) {
    if (text.find("SSL routines:") != std::string_view::npos) {
      ConnectionLog& log = Instance();
      MutexLock lock(log.mu_);
      log.tls_error_ = text.substr(text.rfind(':') + 1);
    }
  }
  static void OnUnreachable(const std::string& endpoint, const std::string& reason) {
    ConnectionLog& log = Instance();
    MutexLock lock(log.mu_);
    if (log.reported_.insert(endpoint).second) {
      PrintLogLine("warn", "cmd/session/session.cc", "cannot connect",
                   JsonObject(JsonEscapes::kMarshal)
                       .Add("endpoint", endpoint)
                       .Add("error", reason)
                       .AddIfSet("last-tls-error", log.tls_error_)
                       .Finish());
    }
  }

 private:
  static ConnectionLog& Instance() {
    // Never destroyed, because gRPC's threads outlive main().
    static ConnectionLog& log = *new ConnectionLog;
    return log;
  }
  Mutex mu_;
  std::set<std::string> reported_ ABSL_GUARDED_BY(mu_);
  std::string tls_error_ ABSL_GUARDED_BY(mu_);
};

int CheckKeyPairFlags(const client::TlsOptions& tls) {
  if (tls.cert_file.empty() != tls.key_file.empty()) {
    return Fail(kExitBadArguments,
                fmt::format("KeyFile and CertFile must both be present[key: {}, cert: {}]",
                            tls.key_file, tls.cert_file));
  }
  return kExitOk;
}

// Reports that both `flag` and its variable are set, and returns the exit code.
int FailOnConflict(const Invocation& invocation, std::string_view flag) {
  const std::string name = EnvironmentName(flag);
  if (ActsAsEtcdTool(invocation.program)) {
    PrintLogLine("fatal", "flags/flag.go:86",
                 "conflicting environment variable is shadowed by corresponding command-line flag "
                 "(either unset environment variable or disable flag))",
                 VariableField(name));
  } else {
    Fail(kExitError, fmt::format("both --{} and the variable {} are set", flag, name));
  }
  Hint(fmt::format("run `unset {0}`, or write `{0}=... {1}` without the flag", name,
                   invocation.program));
  return kExitError;
}

const char* Environment(const std::string& name) {
  return std::getenv(name.c_str());  // NOLINT(concurrency-mt-unsafe): before any thread starts
}

}  // namespace

const std::vector<FlagSpec>& GlobalFlags() {
  using enum FlagType;
  static const auto& flags = *new std::vector<FlagSpec>{
      {"endpoints", 0, kStrings, "127.0.0.1:2379",
       "comma-separated client URLs or HOST:PORT addresses of the members", true},
      {"debug", 0, kBool, "false", "print the settings and gRPC's own log to stderr", true},
      {"write-out", 'w', kString, "simple",
       "output format: fields, json, protobuf, simple or table", true},
      {"hex", 0, kBool, "false", "print keys, values and IDs in hexadecimal", true},
      {"fail-if-missing", 0, kBool, "false",
       "exit with code 7 if get, del or lease finds no key or lease, or if a txn's comparison "
       "fails",
       true},
      {"dial-timeout", 0, kDuration, "2s", "timeout for connecting and authenticating with --user",
       true},
      {"command-timeout", 0, kDuration, "5s",
       "timeout for the request of a short-running command, including the time to connect", true},
      {"keepalive-time", 0, kDuration, "2s",
       "idle time after which the client pings the server; values below 10s count as 10s", true},
      {"keepalive-timeout", 0, kDuration, "6s",
       "how long to wait for the response to a ping before closing the connection", true},
      {"max-request-bytes", 0, kInt, "0", "maximum size of a request in bytes (0 means 2 MiB)",
       true},
      {"max-recv-bytes", 0, kInt, "0", "maximum size of a response in bytes (0 means 2147483647)",
       true},
      {"insecure-transport", 0, kBool, "true",
       "connect without TLS, unless an https:// endpoint or a TLS flag selects it", true},
      {"insecure-discovery", 0, kBool, "true", "accept endpoints without TLS from --discovery-srv",
       true},
      {"insecure-skip-tls-verify", 0, kBool, "false",
       "do not verify the server's certificate (insecure; for tests only)", true},
      {"certs-dir", 0, kString, "",
       "directory from `mainstayutl cert` or kubeadm that supplies --cacert, --cert and --key",
       true},
      {"cert", 0, kString, "", "file with the client's TLS certificate", true},
      {"key", 0, kString, "", "file with the private key for --cert", true},
      {"cacert", 0, kString, "",
       "file with the CA certificates that verify the server's certificate", true},
      {"auth-jwt-token", 0, kString, "",
       "JWT to authenticate with; --user and --password are then ignored", true},
      {"user", 0, kString, "",
       "user to authenticate as, in the form name[:password]; prompts if no password is given",
       true},
      {"password", 0, kString, "",
       "password for --user, which must then contain only the user name", true},
      {"discovery-srv", 'd', kString, "",
       "domain whose DNS SRV records list the endpoints; overrides --endpoints", true},
      {"discovery-srv-name", 0, kString, "",
       "suffix of the service name in the SRV lookup of --discovery-srv", true},
  };
  return flags;
}

int ApplyEnvironment(Invocation& invocation, const std::vector<std::string_view>& extra_names) {
  std::vector<std::string> used;
  // Otherwise, `--certs-dir certs/app` would act as the user in an exported ETCDCTL_CERT.
  const bool ignores_tls_files = invocation.flags.Changed("certs-dir");
  for (const FlagSpec& flag : invocation.inherited) {
    const std::string name = EnvironmentName(flag.name);
    const char* value = Environment(name);
    if (ignores_tls_files && (flag.name == "certs-dir" || flag.name == "cacert" ||
                              flag.name == "cert" || flag.name == "key")) {
      used.push_back(name);
    } else if (value != nullptr && invocation.flags.Changed(flag.name)) {
      return FailOnConflict(invocation, flag.name);
    } else if (value != nullptr && *value != '\0') {
      used.push_back(name);
      // Like etcdctl, silently ignore a value that does not parse.
      static_cast<void>(invocation.flags.Set(flag.name, value));
    }
  }
  for (const std::string_view extra : extra_names) {
    used.push_back(std::string(kPrefix) + std::string(extra));
  }
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text = *entry;
    const std::string name(text.substr(0, text.find('=')));
    if (!text.starts_with(kPrefix) || name == "ETCDCTL_TABLE_STYLE" ||
        std::ranges::count(used, name) > 0) {
      continue;
    }
    if (ActsAsEtcdTool(invocation.program)) {
      PrintLogLine("warn", "flags/flag.go:94", "unrecognized environment variable",
                   VariableField(text));
    } else {
      Err(fmt::format("Warning: ignoring the unknown or empty variable {}.\n", name));
    }
  }
  return kExitOk;
}

int Session::ReadTls(const FlagSet& flags) {
  client::TlsOptions& tls = options_.tls;
  for (const auto& [name, into] :
       {std::pair("cert", &tls.cert_file), std::pair("key", &tls.key_file),
        std::pair("cacert", &tls.ca_file)}) {
    *into = flags.String(name);
    if (into->empty() && flags.Changed(name)) {
      return Fail(kExitBadArguments, fmt::format("empty string is passed to --{} option", name));
    }
  }
  if (flags.Changed("certs-dir")) {
    const Status taken =
        TakeClientFiles(flags.String("certs-dir"), &tls.ca_file, &tls.cert_file, &tls.key_file);
    if (!taken.ok()) {
      return Fail(kExitBadArguments, Message(taken));
    }
  }
  const bool by_domain =
      !flags.Bool("insecure-discovery") && !flags.String("discovery-srv").empty();
  if (by_domain) {
    tls.server_name = flags.String("discovery-srv");
  }
  tls.enabled = !tls.cert_file.empty() || !tls.key_file.empty() || !tls.ca_file.empty() ||
                by_domain || !flags.Bool("insecure-transport");
  tls.skip_verify = flags.Bool("insecure-skip-tls-verify");
  return CheckKeyPairFlags(tls);
}

void Session::SetUser(const std::string& user,
                      const std::string& password,
                      std::string_view prompt) {
  options_.user = user;
  options_.password = password;
  if (user.empty() || !password.empty()) {
    return;
  }
  const size_t colon = user.find(':');
  options_.user = user.substr(0, colon);
  options_.password =
      colon == std::string::npos ? PromptForPassword(prompt) : user.substr(colon + 1);
}

int Session::Open(Invocation& invocation) {
  std::vector<std::string_view> extra;
  if (invocation.command->name == "watch") {
    extra = {"WATCH_KEY", "WATCH_RANGE_END"};
  }
  MS_RETURN_IF_FAILED(ApplyEnvironment(invocation, extra));
  const FlagSet& flags = invocation.flags;
  if (flags.Bool("debug")) {
    for (const FlagSpec& flag : invocation.inherited) {
      Err(fmt::format("{}={}\n", EnvironmentName(flag.name), flags.String(flag.name)));
    }
  }
  if (!flags.Bool("debug")) {
    RedirectGrpcLog(ConnectionLog::OnGrpcLog);
  }
  if (ActsAsEtcdTool(invocation.program) || flags.Bool("debug")) {
    options_.on_unreachable = ConnectionLog::OnUnreachable;
  }
  options_.on_no_response = NoteNoResponse;
  fail_if_missing_ = flags.Bool("fail-if-missing");
  options_.endpoints.clear();
  for (const std::string& endpoint : flags.Strings("endpoints")) {
    options_.endpoints.emplace_back(absl::StripAsciiWhitespace(endpoint));
  }
  if (const std::string& domain = flags.String("discovery-srv"); !domain.empty()) {
    const auto found = DiscoverEndpoints(SystemNames(), domain, flags.String("discovery-srv-name"),
                                         flags.Bool("insecure-discovery"));
    if (!found.ok()) {
      return Fail(kExitError, Message(found.status()));
    }
    options_.endpoints = *found;
  }
  dial_timeout_ = flags.Duration("dial-timeout");
  // In etcdctl a timeout of zero expires immediately, but our client library treats zero as no
  // limit. Use the smallest positive timeout instead.
  command_timeout_ = std::max(flags.Duration("command-timeout"), std::chrono::nanoseconds(1));
  options_.keepalive_time = flags.Duration("keepalive-time");
  options_.keepalive_timeout = flags.Duration("keepalive-timeout");
  if (const int64_t bytes = flags.Int("max-request-bytes"); bytes > 0) {
    options_.send_bytes_max = static_cast<int>(std::min<int64_t>(bytes, INT32_MAX));
  }
  if (const int64_t bytes = flags.Int("max-recv-bytes"); bytes > 0) {
    options_.receive_bytes_max = static_cast<int>(std::min<int64_t>(bytes, INT32_MAX));
  }
  MS_RETURN_IF_FAILED(ReadTls(flags));
  options_.token = flags.String("auth-jwt-token");
  if (options_.token.empty()) {
    SetUser(flags.String("user"), flags.String("password"), "Password: ");
  }
  const std::optional<Format> format = ParseFormat(flags.String("write-out"));
  if (!format.has_value()) {
    return Fail(kExitBadFeature, "unsupported output format");
  }
  hex_ = flags.Bool("hex");
  printer_.emplace(*format, hex_, /*values_only=*/false, Out);
  return kExitOk;
}

int Session::Connect(std::unique_ptr<client::Client>& into) const {
  client::SetUpGrpcForProcess();
  absl::StatusOr<std::unique_ptr<client::Client>> made =
      client::Client::Create(options_, dial_timeout_);
  if (made.ok()) {
    into = std::move(*made);
    return kExitOk;
  }
  if (made.status().code() == absl::StatusCode::kInvalidArgument &&
      !Message(made.status()).starts_with("etcd")) {
    return Fail(kExitBadArguments, Message(made.status()));
  }
  return Fail(kExitBadConnection, ErrorText(made.status()));
}

int Session::Connect(const std::string& endpoint, std::unique_ptr<client::Client>& into) const {
  Session one = *this;
  one.options_.endpoints = {endpoint};
  return one.Connect(into);
}

int Session::ConnectDestination(const FlagSet& flags,
                                const std::string& endpoint,
                                std::unique_ptr<client::Client>& into) const {
  Session other = *this;
  client::TlsOptions& tls = other.options_.tls;
  tls = {};
  tls.cert_file = flags.String("dest-cert");
  tls.key_file = flags.String("dest-key");
  tls.ca_file = flags.String("dest-cacert");
  tls.enabled =
      !tls.cert_file.empty() || !tls.ca_file.empty() || !flags.Bool("dest-insecure-transport");
  MS_RETURN_IF_FAILED(CheckKeyPairFlags(tls));
  other.options_.token.clear();
  other.SetUser(flags.String("dest-user"), flags.String("dest-password"), "Destination Password: ");
  return other.Connect(endpoint, into);
}

int Session::ExitCode(int code, bool missing) const {
  return code == kExitOk && missing && fail_if_missing_ ? kExitMissing : code;
}

int ExitAfterCall(const absl::Status& status) {
  return status.ok() ? kExitOk : Fail(kExitError, ErrorText(status));
}

int Print(const Printed& printed) {
  Out(printed.out);
  Err(printed.err);
  return printed.code == 0 ? kExitOk : Fail(printed.code, printed.error);
}

std::string PromptForPassword(std::string_view prompt) {
  Err(prompt);
  termios before{};
  const bool terminal = tcgetattr(STDIN_FILENO, &before) == 0;
  if (terminal) {
    termios silent = before;
    silent.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent);
  }
  std::string line;
  std::getline(std::cin, line);
  if (terminal) {
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
    Err("\n");
  }
  return line;
}

}  // namespace mainstay::cmd
