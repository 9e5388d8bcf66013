#include "member/server/version_monitor.h"

#include <algorithm>
#include <utility>

#include "base/common/http_status.h"
#include "base/common/json.h"
#include "base/common/log.h"
#include "member/datadir/etcd_v2.h"

namespace mainstay::server {
namespace {

// The time between two polls of the members' versions. kPeriod is etcd's value. The shorter
// kFirstPeriod applies until the cluster has a version.
constexpr std::chrono::nanoseconds kPeriod = std::chrono::seconds(4);
constexpr std::chrono::nanoseconds kFirstPeriod = std::chrono::seconds(1);
constexpr std::chrono::nanoseconds kVersionCallTimeout = std::chrono::seconds(3);
constexpr std::chrono::nanoseconds kRoundAgeMax = 2 * kVersionCallTimeout;
// A new cluster waits up to this many polls for all members to report their versions, because
// members start one after another. After that it falls back to the lowest supported cluster
// version. etcd falls back immediately and raises the version later.
constexpr int kUnknownRoundsMax = 5;

std::optional<Version> ReadVersion(const transport::CallResponse& response) {
  const std::string text = Json(response.body)["etcdserver"].String();
  return response.status == kHttpOk ? ParseServerVersion(text) : std::nullopt;
}

}  // namespace

void VersionMonitor::Begin(const membership::View& cluster, MonoTime now) {
  next_round_ = now + (cluster.cluster_version.empty() ? kFirstPeriod : kPeriod);
  Round round;
  round.began = now;
  uint64_t number = 0;
  std::vector<MemberId> others;
  round.responses[p_.self] = ParseServerVersion(kServerVersion);
  for (const auto& [id, member] : cluster.members) {
    if (id == p_.self) {
      continue;
    }
    if (p_.peers == nullptr) {
      round.responses[id] = std::nullopt;
    } else {
      others.push_back(id);
    }
  }
  round.expected = round.responses.size() + others.size();
  {
    MutexLock lock(mu_);
    number = ++round_;
    open_ = std::move(round);
  }
  for (const MemberId id : others) {
    p_.peers->SendCall(id, {"GET", "/version"}, kVersionCallTimeout,
                       [this, number, id](const StatusOr<transport::CallResponse>& response) {
                         OnResponse(number, id, response);
                       });
  }
}

void VersionMonitor::OnResponse(uint64_t round,
                                MemberId from,
                                const StatusOr<transport::CallResponse>& response) {
  const std::optional<Version> version = response.ok() ? ReadVersion(*response) : std::nullopt;
  if (!version) {
    MS_LOG(kWarn, "failed to get version")
        .Hex("remote-member-id", from.value())
        .Error(response.ok() ? "the response has no version" : Message(response.status()));
  }
  MutexLock lock(mu_);
  if (round == round_ && open_) {
    open_->responses[from] = version;
    if (open_->responses.size() == open_->expected) {
      p_.shared.timer.Wake();
    }
  }
}

// Returns true if a poll of the members' versions is in progress. A poll older than kRoundAgeMax
// does not count. Only a leader collects the results, so such a poll was abandoned when this member
// lost leadership, and its results are outdated.
bool VersionMonitor::RoundRuns(MonoTime now) const {
  MutexLock lock(mu_);
  return open_ && now - open_->began < kRoundAgeMax;
}

void VersionMonitor::Observe(const membership::View& cluster) {
  if (const auto target = cluster.downgrade.enabled
                              ? ParseServerVersion(cluster.downgrade.target_version)
                              : std::nullopt) {
    before_downgrade_ = {target->major, target->minor + 1};
  }
}

// Returns the cluster version to use. `possible` is the highest version that all members support.
// Unlike etcd, Mainstay does not raise the cluster version to `possible` unless
// --raise-cluster-version is set. Keeping the old version lets a cluster that was migrated from an
// older etcd roll back to that etcd (decision D57).
Version VersionMonitor::HoldBack(Version current, Version possible) {
  const Version found = std::max(current, before_downgrade_);
  if (p_.options.raise_cluster_version || current < kEtcd35 || possible <= found) {
    return possible;
  }
  if (!std::exchange(logged_holding_, true)) {
    MS_LOG(kInfo, "keeping the current cluster version; use --raise-cluster-version to raise it")
        .Str("cluster-version", current.Short())
        .Str("possible-version", possible.Short());
  }
  return found;
}

std::optional<std::string> VersionMonitor::Next(const membership::View& cluster, MonoTime now) {
  if (now >= next_round_ && !RoundRuns(now)) {
    Begin(cluster, now);
  }
  std::optional<Round> done;
  {
    MutexLock lock(mu_);
    if (!open_ || open_->responses.size() < open_->expected) {
      return std::nullopt;
    }
    done.swap(open_);
  }
  std::optional<Version> lowest = ParseServerVersion(kServerVersion);
  for (const auto& [id, version] : done->responses) {
    lowest = version && lowest ? std::min(lowest, version) : std::nullopt;
  }
  const std::optional<Version> current = ParseServerVersion(cluster.cluster_version);
  if (!current && !lowest && ++unknown_rounds_ < kUnknownRoundsMax) {
    return std::nullopt;
  }
  if (current && lowest) {
    lowest = HoldBack(*current, *lowest);
  }
  const std::optional<Version> next = DecideClusterVersion(
      current, lowest,
      cluster.downgrade.enabled ? ParseServerVersion(cluster.downgrade.target_version)
                                : std::nullopt);
  return next ? std::optional(next->Full()) : std::nullopt;
}

}  // namespace mainstay::server
