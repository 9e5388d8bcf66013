// The entry point to the handlers of etcd's gRPC services.
//
// Sources     etcd: server/etcdserver/api/v3rpc/grpc.go.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api {

// Adds every service that etcd 3.7 offers on its client port to `registry`, and server reflection.
void RegisterEtcdServices(MethodRegistry& registry);

}  // namespace mainstay::api
