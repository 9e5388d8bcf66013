// Handlers of the etcdserverpb.Maintenance service. Each handler serves the RPC of the same name
// in proto/etcdserverpb/rpc.proto, and runs on the call's event loop. Snapshot is implemented in
// snapshot.cc.
//
// Sources     etcd: server/etcdserver/api/v3rpc/maintenance.go.
#pragma once

#include <memory>

#include "api/rpc/method_registry.h"

namespace mainstay::api::maintenance {

// Adds the Maintenance service to `registry`.
void Register(MethodRegistry& registry);

std::unique_ptr<StreamHandler> Snapshot(const CallPtr& call);

}  // namespace mainstay::api::maintenance
