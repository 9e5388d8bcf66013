// The requests that a member without a WAL sends to a running cluster, to learn whether it belongs
// to that cluster and under which member ID.
//
// Threads     The functions block the caller's thread.
// Errors      Errors are FailedPrecondition or Unavailable, with etcd's wording.
// Sources     etcd, server/etcdserver/cluster_util.go.
#pragma once

#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/name_service.h"
#include "member/datadir/initial_cluster.h"
#include "member/transport/network.h"
#include "store/membership/member.h"

namespace mainstay::cmd {

// A function that sends an HTTP request to a URL. In production it is transport::CallUrl() with
// suitable TLS options.
using UrlCaller = std::function<StatusOr<transport::UrlResponse>(
    const std::string& url, const transport::Call& call, std::chrono::nanoseconds timeout)>;

// Returns OK if at least one other member reports a cluster version that this member can join,
// and none reports an incompatible version. The error has advice if the cluster is too old or
// too new.
Status CheckCompatible(const std::vector<membership::Member>& others,
                       const UrlCaller& call_url,
                       std::chrono::nanoseconds timeout);

struct JoinParams {
  const std::string& name;            // The name of this member.
  const member::UrlsByName& cluster;  // The parsed --initial-cluster.
  // Timeout of each HTTP request that asks another member for its version or downgrade status.
  std::chrono::nanoseconds timeout{0};
  size_t learners_max = 1;
};
// Implements --initial-cluster-state=existing. Returns the IDs of the running cluster and its
// members. Fails unless the cluster has exactly the members in `params.cluster`, including this
// one, and runs a compatible version. If this member has served before, the other members in
// `params.cluster` may be out of date.
StatusOr<member::JoinedCluster> JoinRunningCluster(const JoinParams& params,
                                                   const UrlCaller& call_url,
                                                   NameService& names);

// Returns a PeerGetter that sends its requests through `call_url`, with a timeout of one second.
member::PeerGetter PeerGetterOf(UrlCaller call_url);

}  // namespace mainstay::cmd
