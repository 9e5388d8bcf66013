// What a new member asks a running cluster: whether it belongs to it, and under which id.
//
// Threads  The caller's; blocks.
// Errors   FailedPrecondition and Unavailable, in etcd's words.
// Sources  etcd: server/etcdserver/cluster_util.go.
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

namespace mainstay::main {

// transport::CallUrl() with the TLS settings for the server that is asked.
using Ask = std::function<StatusOr<transport::UrlResponse>(
    const std::string& url, const transport::Call& call, std::chrono::nanoseconds timeout)>;

struct JoinParams {
  const std::string& name;              // of this member
  const server::UrlsByName& cluster;    // as --initial-cluster says
  std::chrono::nanoseconds timeout{0};  // of one question for a version
  size_t learners_max = 1;
};
// --initial-cluster-state=existing: the cluster must have exactly the named members, this one among
// them, and run a version that this one can work with.
StatusOr<server::JoinedCluster> JoinRunningCluster(const JoinParams& params,
                                                   const Ask& ask,
                                                   NameService& names);

// Asks the other members of `cluster` whether they know the member `name`, whose ID in a new
// cluster would be `id`. Returns FailedPrecondition if it must join instead of bootstrapping:
// because it has served clients and lost its data directory, or because `member add` has added its
// peer URLs. Returns OK if no other member responds.
Status CheckMayBootstrap(MemberId id,
                         const std::string& name,
                         const server::UrlsByName& cluster,
                         const Ask& ask);

}  // namespace mainstay::main
