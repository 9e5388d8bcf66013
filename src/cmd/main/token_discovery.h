// Implements etcd's v3 discovery. The members of a new cluster share a token, and find each other
// by registering keys under that token in an existing etcd or Mainstay cluster.
//
// Role        It talks to the discovery cluster's JSON gateway, because the server binary has no
//             gRPC client.
// Threads     As in etcd, DiscoverCluster() blocks the caller until all members have registered.
// Errors      It returns FailedPrecondition, with etcd's text, if the token's size key is missing
//             or invalid or the cluster is full. Other errors are retried with backoff.
// Sources     etcd, server/etcdserver/api/v3discovery/discovery.go.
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
  std::vector<std::string> endpoints;  // URLs of the discovery cluster.
  std::string token;
  std::string user, password;  // Empty if the discovery cluster needs no login.
  std::chrono::nanoseconds request_timeout = std::chrono::seconds(5);
  std::function<void(std::chrono::nanoseconds)> sleep;
};

// Registers this member under `id`, with `member` ("name=url,name=url") as its value. Waits for the
// other members, and returns them all in the format of --initial-cluster.
StatusOr<std::string> DiscoverCluster(const DiscoveryParams& params,
                                      MemberId id,
                                      const std::string& member,
                                      const UrlCaller& call_url);

}  // namespace mainstay::main
