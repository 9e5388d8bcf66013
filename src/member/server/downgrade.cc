#include "member/server/downgrade.h"

#include <optional>

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "base/wire/parse.h"
#include "member/state/version.h"
#include "proto/membershippb/membership.pb.h"

namespace mainstay::member {
namespace {

// Returns kOk if `target` is exactly one minor version below the cluster version and no downgrade
// is in progress. These are etcd's rules, because etcd can run only one minor version apart from
// its cluster. A second downgrade could take the cluster two versions below the members that have
// not been replaced yet.
Error CheckDowngrade(const membership::View& cluster, const Version& target) {
  const std::optional<Version> current = ParseServerVersion(cluster.cluster_version);
  if (!current) {
    return Error::kClusterVersionUnavailable;
  }
  if (target.Full() != Version{current->major, current->minor - 1}.Full()) {
    return Error::kInvalidDowngradeTargetVersion;
  }
  return cluster.downgrade.enabled ? Error::kDowngradeInProcess : Error::kOk;
}

}  // namespace

Sequence RunDowngrade(const membership::Cluster& cluster,
                      Consensus& consensus,
                      Server::DowngradeAction action,
                      std::string version,
                      Responder responder) {
  using enum Server::DowngradeAction;
  Step step;
  const std::optional<Version> target = ParseDowngradeTarget(version);
  if (action != kCancel && !target) {
    co_return responder.Send(Error::kWrongDowngradeVersionFormat);
  }
  // A lagging member could otherwise check against an old version, or miss a running downgrade.
  consensus.ReadBarrier(step.responder());
  Error error = (co_await step).error;
  membershippb::DowngradeInfoSetRequest request;
  if (action != kCancel) {
    error = error == Error::kOk ? CheckDowngrade(*cluster.view(), *target) : error;
    request.set_enabled(true);
    request.set_ver(target->Full());
  }
  // As in etcd, canceling without a downgrade is logged, but succeeds.
  if (action == kCancel && error == Error::kOk && !cluster.view()->downgrade.enabled) {
    MS_LOG(kWarn, "failed to cancel downgrade").Error(ErrorText(Error::kNoInflightDowngrade));
  } else if (action != kValidate && error == Error::kOk) {
    // Term(0) ties the proposal to no leader's term, so a follower may forward it.
    consensus.ProposeOwn(RequestKind::kDowngradeInfoSet, wire::Serialize(request), Term(0),
                         step.responder());
    error = (co_await step).error;
  }
  const std::optional<Version> current = ParseServerVersion(cluster.view()->cluster_version);
  if (error != Error::kOk || !current) {
    co_return responder.Send(error != Error::kOk ? error : Error::kClusterVersionUnavailable);
  }
  responder.Send(Reply{.body = DowngradeResult{current->Short()}});
}

}  // namespace mainstay::member
