// Implements etcd's v3 discovery. The members of a new cluster share a token, and find each other
// by registering keys under that token in an existing etcd or Mainstay cluster.
//
// Threads     As in etcd, DiscoverCluster() blocks the caller until all members have registered.
// Errors      DiscoverCluster() returns FailedPrecondition, with etcd's text, if the cluster is
//             full or the key with the expected cluster size is missing or invalid. Other errors
//             are retried with backoff.
// Sources     etcd, server/etcdserver/api/v3discovery/discovery.go.
#pragma once

#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/common/types.h"
#include "cmd/bootstrap/cluster_client.h"

namespace mainstay::cmd {

struct DiscoveryParams {
  std::vector<std::string> endpoints;  // URLs of the discovery cluster.
  std::string token;
  std::string user, password;  // Empty if the discovery cluster needs no login.
  std::chrono::nanoseconds request_timeout = std::chrono::seconds(5);
  std::function<void(std::chrono::nanoseconds)> sleep;
};

// Registers this member with the discovery cluster, and waits for the other members to register.
// `member` lists this member's peer URLs as "name=url,name=url". Returns all members in the format
// of --initial-cluster.
StatusOr<std::string> DiscoverCluster(const DiscoveryParams& params,
                                      MemberId id,
                                      const std::string& member,
                                      const GrpcCaller& call_grpc);

}  // namespace mainstay::cmd
