// Handlers of the etcdserverpb.Cluster service, which lists and changes the cluster's members. Each
// function handles the RPC of the same name in proto/etcdserverpb/rpc.proto, and runs on the call's
// event loop.
//
// Sources     etcd: server/etcdserver/api/v3rpc/member.go.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api::cluster {

// Adds the Cluster service to `registry`.
void Register(MethodRegistry& registry);

}  // namespace mainstay::api::cluster
