// Handlers of the etcdserverpb.Lease service. Grant() handles the RPC LeaseGrant in
// proto/etcdserverpb/rpc.proto, and so on. The handlers run on the call's event loop.
//
// Sources     etcd: server/etcdserver/api/v3rpc/lease.go.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api::lease_service {

// Adds the Lease service to `registry`.
void Register(MethodRegistry& registry);

}  // namespace mainstay::api::lease_service
