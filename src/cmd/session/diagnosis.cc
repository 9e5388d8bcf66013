#include "cmd/session/diagnosis.h"

#include <algorithm>
#include <chrono>
#include <future>
#include <map>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/error_table.h"
#include "base/common/http_status.h"
#include "base/common/mutex.h"
#include "base/common/text.h"
#include "client/probe.h"
#include "cmd/cli/command.h"
#include "member/transport/network.h"
#include "net/http/url.h"

namespace mainstay::cli {
namespace {

constexpr std::chrono::seconds kProbeTimeout(2);
// Limits the number of endpoints that are probed, because each probe uses a thread.
constexpr size_t kProbedEndpointsMax = 16;

// Maps some server errors to a hint for the user. ExplainFailure() prints the hint if
// the command failed with that error.
constexpr std::pair<Error, std::string_view> kAdviceByError[] = {
    {Error::kUserEmpty,
     "if authentication is on, log in with --user, or give a client certificate with --cert and "
     "--key"},
    {Error::kNoSpace,
     "the store has reached its quota or filled its disk; see `quota status`, delete keys and run "
     "`compaction`, or raise --quota-backend-bytes; if the alarm stays, run `alarm disarm`"},
    {Error::kNotSupportedForLearner,
     "this endpoint is a learner; name a voting member in --endpoints, or run `member promote`"},
    {Error::kCorrupt,
     "a CORRUPT alarm is active, because members differ or `migrate` has closed this cluster; see "
     "`alarm list` and `endpoint hashkv --cluster --compare` before you disarm it"},
};

// The failures that were recorded while the command ran. There is one instance in the process.
struct Failures {
  static Failures& Instance() {
    // Never destroyed, because the client's threads may outlive main().
    static Failures& failures = *new Failures;
    return failures;
  }
  Mutex mu;
  std::map<std::string, client::Options> unresponsive_endpoints ABSL_GUARDED_BY(mu);
  std::set<std::string> explained_while_waiting ABSL_GUARDED_BY(mu);
  Status last_shown ABSL_GUARDED_BY(mu);
};

// The result of probing one endpoint.
struct Finding {
  // The outcome of the probe. Hints are printed in the order of these values, so that the most
  // important hint comes last.
  enum class Kind { kUnreachable, kHealthy, kCannotServe } kind;
  std::string text;
};

bool Mentions(const Status& status, std::string_view text) {
  return Message(status).find(text) != std::string_view::npos;
}

bool MemberResponded(const Status& probe) {
  return probe.ok() || Message(probe).starts_with(kEtcdServerPrefix);
}

// Gets the member list from `endpoint` and probes the other members. Returns a sentence that names
// the members that do not respond, or an empty string if there are none.
std::string DescribeUnresponsiveMembers(client::Options options, const std::string& endpoint) {
  options.endpoints = {endpoint};
  options.user.clear();  // Skip authentication, which cannot succeed without a quorum.
  options.on_unreachable = nullptr;
  options.on_no_response = nullptr;
  const auto member = client::Client::Create(options, kProbeTimeout);
  const auto list = member.ok() ? (*member)->MemberList(false, {kProbeTimeout}) : member.status();
  if (!list.ok()) {
    // Without the member list, we cannot tell which members are unresponsive.
    return "";
  }
  std::vector<std::pair<std::string, std::future<bool>>> others;
  for (const client::pb::Member& other : list->members()) {
    if (other.id() == list->header().member_id() || others.size() == kProbedEndpointsMax) {
      continue;
    }
    // A member that has never joined the cluster has no client URL, so show its peer URL instead.
    const std::string url = other.clienturls().empty() ? "" : other.clienturls(0);
    const std::string shown = url.empty() && !other.peerurls().empty() ? other.peerurls(0) : url;
    others.emplace_back(
        fmt::format("{} ({})",
                    other.name().empty() ? fmt::format("{:x}", other.id()) : other.name(), shown),
        std::async(std::launch::async, [&options, url] {
          return !url.empty() &&
                 MemberResponded(client::ProbeEndpoint(options, url, kProbeTimeout).status());
        }));
  }
  std::vector<std::string> silent;
  for (auto& [name, responds] : others) {
    if (!responds.get()) {
      silent.push_back(name);
    }
  }
  return silent.empty() ? "" : fmt::format(" No response from {}.", Join(silent, ", "));
}

// Requests /members from `url` over HTTP/1.1. Only a peer port serves this path, so the response
// reveals whether the user gave a peer URL by mistake.
StatusOr<transport::UrlResponse> GetMembersPage(const std::string& url,
                                                const client::TlsOptions& tls) {
  return transport::CallUrl(url, {.path = "/members"},
                            {.cert_file = tls.cert_file,
                             .key_file = tls.key_file,
                             .ca_file = tls.ca_file,
                             // Do not verify the server's certificate. This request only finds out
                             // what kind of port `url` is, and the earlier gRPC probe has already
                             // reported any certificate error.
                             .skip_verify = true},
                            kProbeTimeout);
}

// Returns the hint for an endpoint with which gRPC could not complete a handshake. gRPC does not
// report the reason, so this function tries the port with HTTP/1.1, with and without TLS.
std::string ExplainFailedHandshake(const std::string& url, const client::TlsOptions& tls) {
  const size_t colon = url.find(':');
  const bool secure = url[colon - 1] == 's';
  const std::string other_url =
      secure ? url.substr(0, colon - 1) + url.substr(colon) : std::string(url).insert(colon, "s");
  const StatusOr<transport::UrlResponse> page = GetMembersPage(url, tls);
  if (Mentions(page.status(), "i/o timeout")) {
    return "does not accept connections; check the address, the host and firewalls";
  }
  if (absl::IsDeadlineExceeded(page.status()) || Mentions(page.status(), "timeout")) {
    return "accepts connections but does not respond. The member is frozen, still starting, "
           "waiting for `migrate`, or an etcd that has had no quorum since it started; see its log";
  }
  if (page.ok() && page->cluster != ClusterId(0)) {
    return "is a peer port; use the member's client URL, usually on port 2379";
  }
  // Any other HTTP response means that the port belongs to some other HTTP service. The exception
  // is status 400 on an http:// URL, because that is how etcd's TLS port responds to a plaintext
  // request. That case is handled below.
  if (page.ok() && (secure || page->response.status != kHttpBadRequest)) {
    return "serves HTTP but not etcd's gRPC API; use one of the member's --listen-client-urls";
  }
  const StatusOr<transport::UrlResponse> other = GetMembersPage(other_url, tls);
  if (!secure && (other.ok() || Mentions(other.status(), "remote error: tls") ||
                  Mentions(other.status(), "read: ") || Mentions(other.status(), "write: "))) {
    return "expects TLS; use https:// with --cacert, and --cert and --key if it requires them";
  }
  if (secure && other.ok() && other->response.status != kHttpBadRequest) {
    return "does not use TLS; use http://";
  }
  if (secure && tls.cert_file.empty()) {
    return fmt::format(
        "ends TLS connections without a client certificate ({}); give --cert and --key",
        Message(page.status()));
  }
  if (secure) {
    return fmt::format(
        "ends TLS connections with the client certificate {} ({}); check that it has not expired "
        "and comes from the member's --trusted-ca-file, and see the member's log",
        tls.cert_file, Message(page.status()));
  }
  return fmt::format("is not an etcd client port ({}); check --endpoints",
                     page.ok() ? "HTTP status 400" : Message(page.status()));
}

// Returns a hint that explains why no connection to `endpoint` could be made. `probe` is the
// connection error. The hint is a sentence without its subject, such as "cannot be reached", and
// the caller puts the endpoint in front of it.
std::string ExplainNoConnection(const client::Options& options,
                                const std::string& endpoint,
                                const Status& probe) {
  const client::EndpointRoute route = client::RouteTo(options, endpoint);
  if (!net::ParseUrl(route.url).ok() || endpoint.find(':') == std::string::npos) {
    return "is not a valid endpoint; write HOST:PORT, such as 127.0.0.1:2379 or "
           "https://10.0.0.1:2379";
  }
  if (Mentions(probe, "x509: ")) {
    return fmt::format(
        "has a certificate that is not accepted ({}); check --cacert, and use a name or address "
        "that the certificate lists",
        Message(probe));
  }
  if (route.proxy) {
    return fmt::format(
        "cannot be reached through the proxy {} ({}); add the host to NO_PROXY, or correct "
        "HTTPS_PROXY",
        *route.proxy, Message(probe));
  }
  if (Mentions(probe, "Connection refused") || Mentions(probe, "No such file")) {
    return "refuses connections because nothing listens there; start the member, or correct "
           "--endpoints";
  }
  if (Mentions(probe, "DNS resolution") || Mentions(probe, "errors resolving")) {
    return "has a host name that does not resolve; correct --endpoints or the name service";
  }
  if (Mentions(probe, "Failed to connect") || Mentions(probe, "unreachable")) {
    return fmt::format("cannot be reached ({}); check the address, the network and firewalls",
                       Message(probe));
  }
  return ExplainFailedHandshake(route.url, options.tls);
}

Finding Diagnose(const client::Options& options, const std::string& endpoint) {
  using enum Finding::Kind;
  const auto probe = client::ProbeEndpoint(options, endpoint, kProbeTimeout);
  if (!MemberResponded(probe.status())) {
    return {kUnreachable, endpoint + " " + ExplainNoConnection(options, endpoint, probe.status())};
  }
  if (EtcdErrorOf(probe.status()) == Error::kNoLeader) {
    return {kCannotServe,
            fmt::format("{} responds but has no leader, because it cannot reach a quorum of the "
                        "members.{} Start the members that are down, or repair the network between "
                        "them; if they are permanently lost, see docs/operations/quorum-loss.md",
                        endpoint, DescribeUnresponsiveMembers(options, endpoint))};
  }
  if (probe.ok() && !probe->errors().empty()) {
    return {kCannotServe,
            fmt::format("{} reports \"{}\"; see its log", endpoint,
                        Join({probe->errors().begin(), probe->errors().end()}, "; "))};
  }
  return {kHealthy, endpoint +
                        " responds and has a leader now; try again, or allow more time with "
                        "--command-timeout (--dial-timeout for the login). A write that timed out "
                        "may have been applied"};
}

void PrintHint(std::string_view text) {
  Err(fmt::format("Hint: {}\n", text));
}

}  // namespace

void NoteNoResponse(const client::Options& options, const std::string& endpoint, bool still_waits) {
  Failures& failures = Failures::Instance();
  {
    MutexLock lock(failures.mu);
    if (failures.unresponsive_endpoints.size() < kProbedEndpointsMax) {
      failures.unresponsive_endpoints.try_emplace(endpoint, options);
    }
    if (!still_waits || !failures.explained_while_waiting.insert(endpoint).second) {
      return;
    }
  }
  if (const Finding found = Diagnose(options, endpoint); found.kind != Finding::Kind::kHealthy) {
    PrintHint(found.text);
  }
}

void NoteShownError(const Status& status) {
  Failures& failures = Failures::Instance();
  MutexLock lock(failures.mu);
  failures.last_shown = status;
}

void SuppressHints() {
  Failures& failures = Failures::Instance();
  MutexLock lock(failures.mu);
  failures.unresponsive_endpoints.clear();
}

int ExplainFailure(int exit_code) {
  if (exit_code == kExitOk) {
    return exit_code;
  }
  std::vector<std::future<Finding>> probes;
  Status shown;
  {
    Failures& failures = Failures::Instance();
    MutexLock lock(failures.mu);
    shown = failures.last_shown;
    for (const auto& [endpoint, options] : failures.unresponsive_endpoints) {
      probes.push_back(std::async(std::launch::async, Diagnose, options, endpoint));
    }
  }
  std::multimap<Finding::Kind, std::string> findings;
  for (std::future<Finding>& probe : probes) {
    Finding found = probe.get();
    findings.emplace(found.kind, std::move(found.text));
  }
  // Drop the hints which say that an endpoint is healthy, unless they help to explain the failure.
  // They help only if the command timed out and no endpoint has reported a problem with serving
  // requests.
  if (!absl::IsDeadlineExceeded(shown) || findings.contains(Finding::Kind::kCannotServe)) {
    findings.erase(Finding::Kind::kHealthy);
  }
  for (const auto& [kind, text] : findings) {
    PrintHint(text);
  }
  for (const auto& [error, advice] : kAdviceByError) {
    if (EtcdErrorOf(shown) == error) {
      PrintHint(advice);
    }
  }
  return exit_code;
}

}  // namespace mainstay::cli
