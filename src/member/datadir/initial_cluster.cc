#include "member/datadir/initial_cluster.h"

#include <algorithm>
#include <chrono>
#include <iterator>
#include <set>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/url.h"

namespace mainstay::member {
namespace {

// How long to retry a DNS lookup. A member may start before its name is registered. A longer time
// would delay the error for a misspelled name.
constexpr std::chrono::nanoseconds kResolveTimeout = std::chrono::seconds(30);

// Formats `urls` in the way that Go's %q prints a list: ["a" "b"].
std::string Quoted(const std::vector<std::string>& urls) {
  return urls.empty() ? "[]" : fmt::format("[\"{}\"]", fmt::join(urls, "\" \""));
}

// All the URLs that one URL stands for after its host name has been resolved.
using ResolvedUrl = std::vector<std::string>;

// Returns `url` once for each IP address of its host. A Unix socket's URL is left unchanged.
StatusOr<ResolvedUrl> Resolve(const std::string& url, NameService& names) {
  const UrlParts parts = SplitUrl(url);
  if (parts.is_unix() || !parts.has_authority) {
    return ResolvedUrl{url};
  }
  // localhost matches both loopback addresses without a lookup, so the result does not depend on
  // the host's resolver.
  if (parts.location.starts_with("localhost:")) {
    return ResolvedUrl{url, fmt::format("{}://127.0.0.1:{}", parts.scheme, parts.port),
                       fmt::format("{}://[::1]:{}", parts.scheme, parts.port)};
  }
  StatusOr<ResolvedUrl> out = names.Addresses(std::string(parts.location), kResolveTimeout);
  if (!out.ok()) {
    return Annotate(absl::StatusCode::kInvalidArgument, out.status(),
                    fmt::format("failed to resolve \"{}\" (", url), ")");
  }
  for (std::string& address : *out) {
    address.insert(0, parts.scheme + "://");
  }
  return out;
}

StatusOr<std::vector<ResolvedUrl>> ResolveAll(const std::vector<std::string>& urls,
                                              NameService& names) {
  std::vector<ResolvedUrl> out;
  for (const std::string& url : urls) {
    MS_ASSIGN_OR_RETURN(out.emplace_back(), Resolve(url, names));
  }
  std::sort(out.begin(), out.end());
  return out;
}

bool SharesAddress(const ResolvedUrl& url, const std::vector<ResolvedUrl>& others) {
  return std::ranges::any_of(others, [&](const ResolvedUrl& other) {
    return std::ranges::find_first_of(url, other) != url.end();
  });
}

std::vector<std::string> Without(std::vector<std::string> urls,
                                 const std::vector<std::string>& others) {
  std::erase_if(urls, [&](const std::string& url) { return std::ranges::count(others, url) > 0; });
  return urls;
}

// A member finds its own peer URLs, and thus its ID, by its name.
Status CheckHasMember(const std::string& name, const UrlsByName& cluster) {
  return cluster.contains(name)
             ? absl::OkStatus()
             : InvalidArgument(fmt::format(
                   "couldn't find local name \"{}\" in the initial cluster configuration", name));
}

// Two members cannot listen at one URL, so one of them would be a voter that never responds.
Status CheckNoUrlTwice(const UrlsByName& cluster) {
  std::set<std::string> seen;
  for (const auto& [name, urls] : cluster) {
    for (const std::string& url : urls) {
      if (!seen.insert(url).second) {
        return InvalidArgument(
            fmt::format("initial cluster {} has duplicate url", InitialClusterText(cluster)));
      }
    }
  }
  return absl::OkStatus();
}

// Checks that `named`, this member's URLs in --initial-cluster, are the ones that it advertises.
// The peers dial `named`, so they could not reach the member otherwise. The branches only choose
// the error text.
Status CheckAdvertised(const std::string& name,
                       std::vector<std::string> advertised,
                       const std::vector<std::string>& named,
                       NameService& names) {
  std::sort(advertised.begin(), advertised.end());
  const Status same = CompareUrls(advertised, named, names);
  if (same.ok()) {
    return same;
  }
  const std::string flag = fmt::format("{}", fmt::join(advertised, ","));
  const std::string as_cluster = InitialClusterText({{name, advertised}});
  if (const auto missing = Without(named, advertised); !missing.empty()) {
    return Annotate(
        absl::StatusCode::kInvalidArgument, same,
        fmt::format("--initial-cluster has {} but missing from --initial-advertise-peer-urls={} (",
                    InitialClusterText({{name, missing}}), flag),
        ")");
  }
  if (const auto missing = Without(advertised, named); !missing.empty()) {
    return InvalidArgument(
        fmt::format("--initial-advertise-peer-urls has {} but missing from --initial-cluster={}",
                    fmt::join(missing, ","), as_cluster));
  }
  return Annotate(
      absl::StatusCode::kInvalidArgument, same,
      fmt::format("failed to resolve {} to match --initial-cluster={} (", flag, as_cluster), ")");
}

}  // namespace

std::string InitialClusterText(const UrlsByName& cluster) {
  std::vector<std::string> pairs;
  for (const auto& [name, urls] : cluster) {
    for (const std::string& url : urls) {
      pairs.push_back(name + "=" + url);
    }
  }
  std::sort(pairs.begin(), pairs.end());
  return fmt::format("{}", fmt::join(pairs, ","));
}

std::vector<InitialMember> InitialMembers(const UrlsByName& cluster) {
  std::vector<InitialMember> out;
  std::transform(cluster.begin(), cluster.end(), std::back_inserter(out),
                 [](const auto& member) { return InitialMember{member.first, member.second}; });
  return out;
}

Status CheckNewCluster(const std::string& name,
                       const std::vector<std::string>& advertised,
                       const UrlsByName& cluster,
                       NameService& names) {
  MS_RETURN_IF_ERROR(CheckHasMember(name, cluster));
  MS_RETURN_IF_ERROR(CheckAdvertised(name, advertised, cluster.at(name), names));
  return CheckNoUrlTwice(cluster);
}

Status CheckJoinedCluster(const std::string& name, const UrlsByName& cluster) {
  MS_RETURN_IF_ERROR(CheckHasMember(name, cluster));
  return CheckNoUrlTwice(cluster);
}

Status CompareUrls(std::vector<std::string> a, std::vector<std::string> b, NameService& names) {
  if (a.size() != b.size()) {
    return InvalidArgument(fmt::format("len({}) != len({})", Quoted(a), Quoted(b)));
  }
  std::sort(a.begin(), a.end());
  std::sort(b.begin(), b.end());
  // Equal texts need no lookup, so a member can start before its name is in DNS.
  if (a == b) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const auto left, ResolveAll(a, names));
  MS_ASSIGN_OR_RETURN(const auto right, ResolveAll(b, names));
  for (size_t i = 0; i < left.size(); ++i) {
    // Both directions are needed. Two URLs on one side may match the same URL on the other, and so
    // leave another one there unmatched.
    if (!SharesAddress(left[i], right) || !SharesAddress(right[i], left)) {
      return InvalidArgument(
          fmt::format("resolved urls: \"{}\" != \"{}\"", left[i][0], right[i][0]));
    }
  }
  return absl::OkStatus();
}

}  // namespace mainstay::member
