#include "member/server/version_monitor.h"

#include <algorithm>
#include <utility>

#include "base/common/json.h"
#include "base/common/log.h"
#include "member/datadir/etcd_v2.h"

namespace mainstay::member {
namespace {

// The time between two polls of the members' versions. kPeriod is etcd's value. The shorter
// kFirstPeriod applies until the cluster has a version, so that a new cluster gets one soon after
// its last member has started.
constexpr std::chrono::nanoseconds kPeriod = std::chrono::seconds(4);
constexpr std::chrono::nanoseconds kFirstPeriod = std::chrono::seconds(1);
// Shorter than kPeriod, so that a silent member does not delay the next poll.
constexpr std::chrono::nanoseconds kVersionCallTimeout = std::chrono::seconds(3);
// A result that is older is discarded, because a member may have been replaced by an older version
// since. Every poll ends well within this time.
constexpr std::chrono::nanoseconds kRoundAgeMax = 2 * kVersionCallTimeout;
// A new cluster waits up to this many polls for all members to report their versions, because
// members start one after another. After that it falls back to the placeholder 3.0.0, because a
// member may never start. etcd falls back immediately and raises the version later. The wait thus
// only keeps clients from seeing that placeholder during an ordinary start, and safety does not
// depend on it.
constexpr int kUnknownRoundsMax = 5;

}  // namespace

Round VersionMonitor::Poll(MonoTime now) {
  Pending asked = c_.Ask(c_.Others(), CallOf(transport::kVersionRoute), kVersionCallTimeout);
  const MemberResponses responses = co_await asked;
  const std::shared_ptr<const membership::View> cluster = c_.cluster.view();
  std::optional<Version> lowest = ParseServerVersion(kServerVersion);
  for (const MemberResponse& one : responses) {
    const std::optional<Version> version =
        ParseServerVersion(Json(one.body())["etcdserver"].String());
    // A member that has never served may simply not have been started yet. It has no client URLs
    // then, and its silence deserves no warning.
    const membership::Member* const member = cluster->Find(one.member);
    if (!version && member != nullptr && !member->client_urls.empty()) {
      MS_LOG(kWarn, "failed to get version")
          .Hex("remote-member-id", one.member.value())
          .Error(one.result.ok() ? "the response has no version" : Message(one.result.status()));
    }
    // One unknown version makes the lowest unknown, because that member may run the oldest one.
    lowest = version && lowest ? std::min(lowest, version) : std::nullopt;
  }
  polled_ = {now, lowest};
}

void VersionMonitor::Observe(const membership::View& cluster) {
  if (const auto target = cluster.downgrade.enabled
                              ? ParseServerVersion(cluster.downgrade.target_version)
                              : std::nullopt) {
    // A downgrade always goes down by exactly one minor version.
    before_downgrade_ = {target->major, target->minor + 1};
  }
}

// Returns the cluster version to use. `possible` is the highest version that all members support.
// Unlike etcd, Mainstay does not raise the cluster version to `possible` unless
// --raise-cluster-version is set. Keeping the old version lets a cluster that was migrated from an
// older etcd roll back to that etcd (decision D57).
Version VersionMonitor::HoldBack(Version current, Version possible) {
  // Returning to the version from before a canceled downgrade is no raise. Nor is leaving a version
  // below 3.5, which is only the placeholder of a new cluster.
  const Version found = std::max(current, before_downgrade_);
  if (c_.options.raise_cluster_version || current < kEtcd35 || possible <= found) {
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
  // Only a leader collects the result, so an old result is from an earlier time as the leader. Each
  // result is used once, so that every decision rests on a new poll.
  const std::optional<Polled> polled = std::exchange(polled_, std::nullopt);
  if (!polled || now - polled->began >= kRoundAgeMax) {
    if (now >= next_round_ && !poll_.running()) {
      next_round_ = now + (cluster.cluster_version.empty() ? kFirstPeriod : kPeriod);
      poll_ = Poll(now);
    }
    return std::nullopt;
  }
  std::optional<Version> lowest = polled->lowest;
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

}  // namespace mainstay::member
