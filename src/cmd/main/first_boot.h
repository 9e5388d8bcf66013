// Who a member is when it has no log yet: from --initial-cluster, DNS, a discovery cluster, or the
// running cluster that it joins.
//
// Threads  The caller's; blocks while names are looked up and others are asked.
// Errors   In etcd's words. DiscoveryFailed() recognises those of a used-up discovery token.
// Sources  etcd: server/etcdserver/bootstrap.go.
#pragma once

#include <functional>

#include "base/common/status.h"
#include "base/env/name_service.h"
#include "cmd/main/config.h"
#include "cmd/main/running_cluster.h"
#include "member/state/options.h"

namespace mainstay::main {

struct FirstBootTools {
  NameService& names;
  Ask ask_peer;
  Ask ask_discovery;
  std::function<void(std::chrono::nanoseconds)> sleep;
};

// Fills initial_cluster, initial_cluster_token and join.
Status SetFirstBoot(const Config& config, const FirstBootTools& tools, server::Options* options);
bool DiscoveryFailed(const Status& status);

// The members that DNS names: "name=url,0=url,1=url" (--discovery-srv).
StatusOr<std::string> ClusterFromDns(const Config& config, NameService& names);

}  // namespace mainstay::main
