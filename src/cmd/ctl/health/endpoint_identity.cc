#include "cmd/ctl/health/endpoint_identity.h"

#include <fmt/format.h>

#include <cmath>
#include <cstdlib>
#include <map>
#include <thread>

#include "base/common/error_table.h"
#include "base/common/http_status.h"
#include "base/common/text.h"
#include "client/admin_client.h"
#include "client/probe.h"
#include "member/transport/network.h"
#include "proto/mainstay/status.pb.h"

namespace mainstay::cmd {
namespace {

// Applies if --dial-timeout is 0.
constexpr std::chrono::seconds kIdentityTimeout{2};

uint64_t FirstIdOrZero(const std::set<uint64_t>& ids) {
  return ids.empty() ? 0 : *ids.begin();
}

std::chrono::nanoseconds IdentityTimeout(const Session& session) {
  return session.dial_timeout().count() > 0 ? session.dial_timeout() : kIdentityTimeout;
}

client::Options QuietOptionsFor(const Session& session, const std::string& endpoint) {
  client::Options options = session.options();
  options.endpoints = {endpoint};
  options.on_unreachable = nullptr;
  options.on_no_response = nullptr;
  return options;
}

StatusOr<transport::UrlResponse> GetEndpointPage(const Session& session,
                                                 const std::string& endpoint,
                                                 const char* path) {
  const client::TlsOptions& tls = session.options().tls;
  return transport::CallUrl(client::RouteTo(QuietOptionsFor(session, endpoint), endpoint).url,
                            {.path = path},
                            {.cert_file = tls.cert_file,
                             .key_file = tls.key_file,
                             .ca_file = tls.ca_file,
                             .server_name = tls.server_name,
                             .skip_verify = tls.skip_verify},
                            IdentityTimeout(session));
}

EndpointFacts AskEndpoint(const Session& session, const std::string& endpoint) {
  const std::chrono::nanoseconds timeout = IdentityTimeout(session);
  client::Options options = QuietOptionsFor(session, endpoint);
  EndpointFacts facts;
  facts.identity.place = endpoint;
  facts.status = client::ProbeEndpoint(options, endpoint, timeout);
  if (!facts.status.ok() && !Message(facts.status.status()).starts_with(kEtcdServerPrefix)) {
    return facts;
  }
  facts.has_leader = EtcdErrorOf(facts.status.status()) != Error::kNoLeader;
  if (!facts.has_leader) {
    options.user.clear();  // A login needs a quorum.
  }
  if (const auto client = client::Client::Create(options, timeout); client.ok()) {
    facts.status = (*client)->Status({timeout});
    facts.members =
        (*client)->MemberList(/*linearizable=*/false, {timeout}).value_or(pb::MemberListResponse());
  }
  const auto page = GetEndpointPage(session, endpoint, "/metrics");
  if (page.ok() && page->response.status == kHttpOk) {
    facts.metrics.lines = Split(page->response.body, '\n');
  }
  facts.identity.lineage = FirstIdOrZero(facts.metrics.Ids("mainstay_history_info", "history_id"));
  facts.identity.member = FirstIdOrZero(facts.metrics.Ids("etcd_server_id", "server_id"));
  if (facts.status.ok()) {
    facts.identity.member = facts.status->header().member_id();
    facts.identity.cluster = facts.status->header().cluster_id();
  }
  return facts;
}

}  // namespace

std::optional<uint64_t> MetricsPage::Value(std::string_view name) const {
  const std::string start = fmt::format("{} ", name);
  for (const std::string& line : lines) {
    if (line.starts_with(start)) {
      const double value = std::ceil(std::strtod(&line[start.size()], nullptr));
      return value >= 0 && value < 0x1p63 ? std::optional(static_cast<uint64_t>(value))
                                          : std::nullopt;
    }
  }
  return std::nullopt;
}

std::vector<MetricsPage::Labels> MetricsPage::Series(std::string_view name) const {
  const std::string start = fmt::format("{}{{", name);
  std::vector<Labels> all;
  for (const std::string& line : lines) {
    if (!line.starts_with(start) || line.ends_with(" 0")) {
      continue;
    }
    Labels& labels = all.emplace_back();
    for (const std::string& pair : Split(line.substr(start.size()), ',')) {
      // A pair has the form name="value".
      const std::vector<std::string> parts = Split(pair, '"');
      if (parts.size() > 1 && parts[0].ends_with('=')) {
        labels[parts[0].substr(0, parts[0].size() - 1)] = parts[1];
      }
    }
  }
  return all;
}

std::set<uint64_t> MetricsPage::Ids(std::string_view name, std::string_view label) const {
  std::set<uint64_t> ids;
  for (Labels& labels : Series(name)) {
    ids.insert(std::strtoull(labels[std::string(label)].c_str(), nullptr, 16));
  }
  ids.erase(0);
  return ids;
}

std::vector<EndpointFacts> AskEndpoints(const Session& session,
                                        const std::set<std::string>& endpoints) {
  std::vector<EndpointFacts> all(endpoints.size());
  {
    std::vector<std::jthread> threads;
    for (const std::string& endpoint : endpoints) {
      threads.emplace_back([&, i = threads.size()] { all[i] = AskEndpoint(session, endpoint); });
    }
  }
  return all;
}

std::map<uint64_t, std::string> AskMemberNames(const Session& session,
                                               const std::string& endpoint) {
  client::Options options = QuietOptionsFor(session, endpoint);
  options.user.clear();  // A login needs a quorum.
  std::map<uint64_t, std::string> names;
  if (const auto client = client::Client::Create(options, IdentityTimeout(session)); client.ok()) {
    const ClusterStatusResponse status =
        client::AdminClient(**client)
            .Call<ClusterStatusResponse>(ClusterStatusRequest(), session.Timed())
            .value_or(ClusterStatusResponse());
    for (const MemberReport& member : status.members()) {
      names[member.id()] = member.name();
    }
  }
  return names;
}

bool ProvesQuorum(const Session& session, const std::string& endpoint) {
  // This page needs no login, and a learner serves it too.
  const auto page = GetEndpointPage(session, endpoint, "/readyz/linearizable_read");
  const int status = page.ok() ? page->response.status : 0;
  if (status == kHttpOk || status == kHttpUnavailable) {
    return status == kHttpOk;
  }
  // The endpoint may serve only gRPC.
  const std::chrono::nanoseconds timeout = IdentityTimeout(session);
  const auto client = client::Client::Create(QuietOptionsFor(session, endpoint), timeout);
  return client.ok() && (*client)->MemberList(/*linearizable=*/true, {timeout}).ok();
}

Status CheckSameLineage(const std::vector<MemberIdentity>& members) {
  std::set<uint64_t> clusters, lineages;
  std::map<std::string, std::vector<std::string>> places;
  for (const MemberIdentity& member : members) {
    std::vector<std::string> ids;
    if (member.lineage != 0) {
      lineages.insert(member.lineage);
      ids.push_back(fmt::format("lineage {:016x}", member.lineage));
    }
    if (member.cluster != 0) {
      clusters.insert(member.cluster);
      ids.push_back(fmt::format("cluster {:x}", member.cluster));
    }
    if (!ids.empty()) {
      places[Join(ids, " of ")].push_back(member.place);
    }
  }
  if (clusters.size() < 2 && lineages.size() < 2) {
    return absl::OkStatus();
  }
  std::vector<std::string> sides;
  for (const auto& [ids, where] : places) {
    sides.push_back(ids + " at " + Join(where, ", "));
  }
  return FailedPrecondition(fmt::format("the members belong to different {}: {}",
                                        clusters.size() > 1 ? "clusters" : "lineages",
                                        Join(sides, "; ")));
}

Status CheckOneCluster(const Session& session, std::set<std::string> more) {
  more.insert(session.endpoints().begin(), session.endpoints().end());
  std::vector<MemberIdentity> members;
  if (more.size() > 1) {
    for (const EndpointFacts& facts : AskEndpoints(session, more)) {
      members.push_back(facts.identity);
    }
  }
  return CheckSameLineage(members);
}

int FailIfSplit(const Status& split) {
  return split.ok() ? kExitOk
                    : Fail(kExitError, fmt::format("{}. {}", Message(split), kSplitAdvice));
}

}  // namespace mainstay::cmd
