// Determines the identity and the cluster of a member that starts without a WAL. The information
// comes from --initial-cluster, DNS SRV records, a discovery cluster, or the running cluster that
// the member joins.
//
// Threads     The functions block the caller's thread during DNS lookups and requests to other
//             servers.
// Errors      Error messages use etcd's wording.
// Sources     etcd, server/etcdserver/bootstrap.go.
#pragma once

#include <functional>

#include "base/common/status.h"
#include "base/env/name_service.h"
#include "cmd/bootstrap/cluster_client.h"
#include "cmd/bootstrap/running_cluster.h"
#include "cmd/config/config.h"
#include "member/state/options.h"

namespace mainstay::cmd {

// The DNS, network and sleep functions that a member uses to find its cluster when it starts for
// the first time. Tests replace them with fakes.
struct FirstBootTools {
  NameService& names;
  UrlCaller call_peer;
  GrpcCaller call_discovery;
  std::function<void(std::chrono::nanoseconds)> sleep;
};

// Fills in the bootstrap settings for a member that starts for the first time. Sets
// `options->initial_cluster` for a new cluster, or `options->join` for
// --initial-cluster-state=existing. Also sets `options->initial_cluster_token`.
Status SetFirstBoot(const Config& config, const FirstBootTools& tools, member::Options* options);

// Looks up the SRV records of --discovery-srv and returns the members in the format of
// --initial-cluster. DNS provides no member names, so this member is listed under its --name and
// the other members are numbered, as in "name=url,0=url,1=url".
StatusOr<std::string> ClusterFromDns(const Config& config, NameService& names);

}  // namespace mainstay::cmd
