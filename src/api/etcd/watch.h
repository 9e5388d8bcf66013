// Handler of the etcdserverpb.Watch service. It forwards the client's requests to watch::Hub and
// sends the hub's responses back. It runs on the call's event loop.
//
// Sources     etcd: server/etcdserver/api/v3rpc/watch.go.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api {

// Adds the Watch service to `registry`.
void RegisterWatch(MethodRegistry& registry);

}  // namespace mainstay::api
