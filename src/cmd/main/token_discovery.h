// etcd's v3 discovery: members that share a token find each other through keys of another cluster,
// etcd's or Mainstay's.
//
// Role        Uses the discovery cluster's JSON gateway, because the server has no gRPC client.
// Threads     The caller's; blocks until all members have registered, as etcd does.
// Errors      FailedPrecondition with etcd's text if the token's size key is missing or bad, or
//             the cluster is full. Other errors are retried with back-off.
// Sources     etcd: server/etcdserver/api/v3discovery/discovery.go.
#pragma once

#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/common/types.h"
#include "cmd/main/running_cluster.h"

namespace mainstay::main {

struct DiscoveryParams {
  std::vector<std::string> endpoints;  // URLs
  std::string token;
  std::string user, password;  // both may be empty
  std::chrono::nanoseconds request_timeout = std::chrono::seconds(5);
  std::function<void(std::chrono::nanoseconds)> sleep;
};

// Registers `member` ("name=url,name=url") under `id` and returns the --initial-cluster of all.
StatusOr<std::string> DiscoverCluster(const DiscoveryParams& params,
                                      MemberId id,
                                      const std::string& member,
                                      const Ask& ask);

}  // namespace mainstay::main
