#include "cmd/bootstrap/running_cluster.h"

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/error_table.h"
#include "base/common/http_status.h"
#include "base/common/json.h"
#include "base/common/log.h"
#include "base/common/newer_etcd.h"
#include "base/common/semver.h"
#include "member/transport/identity.h"

namespace mainstay::cmd {
namespace {

using std::chrono::seconds;

constexpr std::chrono::nanoseconds kMembersTimeout = seconds(10);
constexpr std::chrono::nanoseconds kSurveyTimeout = seconds(1);

struct RunningCluster {
  ClusterId id;
  std::vector<membership::Member> members;
};

std::vector<std::string> UrlsOfOthers(const member::UrlsByName& cluster, const std::string& name) {
  std::vector<std::string> out;
  for (const auto& [member, urls] : cluster) {
    if (member != name) {
      out.insert(out.end(), urls.begin(), urls.end());
    }
  }
  std::sort(out.begin(), out.end());
  return out;
}

StatusOr<RunningCluster> MembersFrom(const std::string& url,
                                     const UrlCaller& call_url,
                                     std::chrono::nanoseconds timeout) {
  MS_ASSIGN_OR_RETURN(const transport::UrlResponse got,
                      call_url(url, CallOf(transport::kMembersRoute), timeout));
  RunningCluster out{got.cluster, {}};
  MS_ASSIGN_OR_RETURN(out.members, membership::MembersFromJson(got.response.body));
  if (out.id == ClusterId(0)) {
    return FailedPrecondition("the response has no cluster ID");
  }
  return out;
}

// Returns the cluster as described by the first of `urls` that responds with a member list.
StatusOr<RunningCluster> FetchCluster(const std::vector<std::string>& urls,
                                      const UrlCaller& call_url,
                                      std::chrono::nanoseconds timeout) {
  Status failure = Unavailable("could not retrieve cluster information from the given URLs");
  for (const std::string& url : urls) {
    StatusOr<RunningCluster> cluster = MembersFrom(url, call_url, timeout);
    if (!cluster.ok()) {
      MS_LOG(kWarn, "failed to get cluster response")
          .Str("address", url + transport::kMembersRoute.path)
          .Error(Message(cluster.status()));
      continue;
    }
    if (!cluster->members.empty()) {
      return cluster;
    }
    failure = FailedPrecondition("failed to get raft cluster member(s) from the given URLs");
  }
  return failure;
}

// Formats the cluster as etcd prints it in an error message.
std::string Describe(const RunningCluster& cluster) {
  std::vector<std::string> members;
  for (const membership::Member& m : cluster.members) {
    members.push_back(
        fmt::format("&{{ID:{:x} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} "
                    "ClientURLs:[{}]}}}}",
                    m.id.value(), fmt::join(m.peer_urls, " "), m.is_learner, m.name,
                    fmt::join(m.client_urls, " ")));
  }
  return fmt::format("{{ClusterID:{:x} Members:[{}] RemovedMemberIDs:[]}}", cluster.id.value(),
                     fmt::join(members, " "));
}

// Matches the running members to the names in --initial-cluster by their peer URLs, and returns the
// member ID for each name that had to match. `name` is the name of this member.
StatusOr<std::map<std::string, MemberId>> MatchMembers(const RunningCluster& running,
                                                       const std::string& name,
                                                       const member::UrlsByName& cluster,
                                                       NameService& names) {
  // A member that has lost its data still has the flags with which it joined. They list the members
  // of that time, so only its own entry has to match.
  for (const membership::Member& member : running.members) {
    if (member.name == name && !member.client_urls.empty() &&
        member::CompareUrls(member.peer_urls, cluster.at(name), names).ok()) {
      return std::map<std::string, MemberId>{{name, member.id}};
    }
  }
  if (running.members.size() != cluster.size()) {
    return FailedPrecondition("member count is unequal");
  }
  std::map<std::string, MemberId> out;
  for (const membership::Member& member : running.members) {
    Status differs;
    // Prefer identical URLs, because the names of several members can share an address.
    auto match = std::ranges::find_if(cluster, [&](const auto& named) {
      return std::ranges::is_permutation(member.peer_urls, named.second);
    });
    if (match == cluster.end()) {
      match = std::ranges::find_if(cluster, [&](const auto& named) {
        differs = member::CompareUrls(member.peer_urls, named.second, names);
        return differs.ok();
      });
    }
    if (match == cluster.end()) {
      return Annotate(
          absl::StatusCode::kFailedPrecondition, differs,
          fmt::format(
              "PeerURLs: no match found for existing member ({:x}, [{}]), last resolver error (",
              member.id.value(), fmt::join(member.peer_urls, " ")),
          ")");
    }
    if (!out.emplace(match->first, member.id).second) {
      return FailedPrecondition("the peer URLs of " + match->first + " match several members");
    }
  }
  return out;
}

constexpr Version kLowest{3, 0}, kOwn{3, 7};

// Requests `path` from each of the member's peer URLs in turn, and returns the body of the first
// successful response.
StatusOr<std::string> GetFromMember(const membership::Member& member,
                                    const std::string& path,
                                    const UrlCaller& call_url,
                                    std::chrono::nanoseconds timeout) {
  Status last = Unavailable("the member has no URL");
  for (const std::string& url : member.peer_urls) {
    StatusOr<transport::UrlResponse> got = call_url(url, {.path = path}, timeout);
    if (got.ok() && got->response.status == kHttpOk) {
      return std::move(got->response.body);
    }
    last =
        got.ok() ? Unavailable(fmt::format("HTTP status {}", got->response.status)) : got.status();
    MS_LOG(kWarn, "failed to reach the peer URL")
        .Str("address", url + path)
        .Hex("remote-member-id", member.id.value())
        .Error(Message(last));
  }
  return last;
}

// Returns true if the /version response `json` shows an etcd that is too old to be a peer. A new
// cluster of any release has the cluster version kLowest until all of its members have started.
bool ShowsOldEtcd(const std::string& json) {
  return std::ranges::any_of(std::array{"etcdserver", "etcdcluster"}, [&](const char* field) {
    const std::optional<Version> version = ParseServerVersion(Json(json)[field].String());
    return version > kLowest && version < ParseServerVersion(transport::kMinClusterVersion);
  });
}

// Returns the cluster version in the member's /version response `json`.
std::optional<Version> ClusterVersionOf(const membership::Member& member, const std::string& json) {
  const std::string version = Json(json)["etcdcluster"].String();
  const std::optional<Version> parsed = ParseServerVersion(version);
  if (!parsed) {
    MS_LOG(kWarn, "failed to parse cluster version of remote member")
        .Hex("remote-member-id", member.id.value())
        .Str("remote-member-cluster-version", version);
  }
  return parsed;
}

bool IsDowngrading(const std::vector<membership::Member>& others,
                   const UrlCaller& call_url,
                   std::chrono::nanoseconds timeout) {
  for (const membership::Member& member : others) {
    const StatusOr<std::string> text =
        GetFromMember(member, transport::kDowngradeEnabledRoute.path, call_url, timeout);
    if (text.ok()) {
      return *text == "true";
    }
  }
  return false;
}

}  // namespace

Status CheckCompatible(const std::vector<membership::Member>& others,
                       const UrlCaller& call_url,
                       std::chrono::nanoseconds timeout) {
  const Status incompatible = FailedPrecondition("incompatible with current running cluster");
  std::vector<std::pair<MemberId, Version>> versions;
  for (const membership::Member& member : others) {
    const StatusOr<std::string> json =
        GetFromMember(member, transport::kVersionRoute.path, call_url, timeout);
    if (!json.ok()) {
      continue;
    }
    if (ShowsOldEtcd(*json)) {
      return WithAdvice(incompatible,
                        "a member runs etcd 3.4 or older; upgrade all members to etcd 3.5, or copy "
                        "the data into a new cluster with `mainstayctl make-mirror`");
    }
    if (const auto version = ClusterVersionOf(member, *json)) {
      versions.emplace_back(member.id, *version);
    }
  }
  // Compute the range of cluster versions that this member can join. Normally the range is kLowest
  // to kOwn, the etcd version that this binary implements. A downgrade lowers the cluster by one
  // minor version. A cluster that is being downgraded must therefore be exactly one minor version
  // above kOwn.
  const bool downgrading = IsDowngrading(others, call_url, timeout);
  const Version highest = downgrading ? Version{kOwn.major, kOwn.minor + 1} : kOwn;
  const Version lowest = downgrading ? highest : kLowest;
  for (const auto& [id, version] : versions) {
    if (version < lowest || version > highest) {
      MS_LOG(kWarn, version < lowest
                        ? "cluster version of remote member is not compatible; too low"
                        : "cluster version of remote member is not compatible; too high")
          .Hex("remote-member-id", id.value())
          .Str("remote-member-cluster-version", version.Short());
      return version > highest ? WithAdvice(incompatible, kNewerEtcdAdvice) : incompatible;
    }
  }
  return versions.empty() ? incompatible : absl::OkStatus();
}

StatusOr<member::JoinedCluster> JoinRunningCluster(const JoinParams& params,
                                                   const UrlCaller& call_url,
                                                   NameService& names) {
  const StatusOr<RunningCluster> running =
      FetchCluster(UrlsOfOthers(params.cluster, params.name), call_url, kMembersTimeout);
  if (!running.ok()) {
    return WithAdvice(Annotate(absl::StatusCode::kFailedPrecondition, running.status(),
                               "cannot fetch cluster info from peer urls: "),
                      "--initial-cluster-state existing needs a running member; check the URLs in "
                      "--initial-cluster and the peer certificates");
  }
  constexpr char kAddAdvice[] =
      "start this member with --join instead, or use the --initial-cluster that `mainstayctl "
      "member add` printed";
  const auto matched = MatchMembers(*running, params.name, params.cluster, names);
  if (!matched.ok()) {
    return WithAdvice(Annotate(absl::StatusCode::kFailedPrecondition, matched.status(),
                               fmt::format("error validating peerURLs {}: ", Describe(*running))),
                      kAddAdvice);
  }
  const auto self = matched->find(params.name);
  if (self == matched->end()) {
    return WithAdvice(
        FailedPrecondition(fmt::format(
            "error validating peerURLs {}: two members share the URLs of one", Describe(*running))),
        kAddAdvice);
  }
  member::JoinedCluster out{running->id, self->second, {}};
  std::vector<membership::Member> others;
  size_t learners = 0;
  for (const membership::Member& member : running->members) {
    out.members.push_back({member.id, member.peer_urls});
    learners += member.is_learner ? 1 : 0;
    if (member.id != out.self) {
      others.push_back(member);
    } else {
      out.served_before = !member.client_urls.empty();
    }
  }
  MS_RETURN_IF_ERROR(CheckCompatible(others, call_url, params.timeout));
  if (learners > params.learners_max) {
    return FailedPrecondition(InternalErrorText(Error::kTooManyLearners));
  }
  return out;
}

member::PeerGetter PeerGetterOf(UrlCaller call_url) {
  return [call_url = std::move(call_url)](const std::string& url,
                                          const char* path) -> StatusOr<member::PeerDocument> {
    MS_ASSIGN_OR_RETURN(transport::UrlResponse got, call_url(url, {.path = path}, kSurveyTimeout));
    return member::PeerDocument{got.response.status, got.cluster, std::move(got.response.body)};
  };
}

}  // namespace mainstay::cmd
