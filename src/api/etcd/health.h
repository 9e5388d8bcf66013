// Handlers of gRPC's standard services: grpc.health.v1.Health, and server reflection in versions v1
// and v1alpha.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api {

// Adds the Health service to `registry`. As in etcd, only the empty service name is known. Its
// status is NOT_SERVING while the member is starting or HealthInfo::serving is false, which tells
// clients to use another member.
void RegisterHealth(MethodRegistry& registry);

// Adds server reflection, which lets tools such as grpcurl discover the services. etcd does not
// offer reflection.
void RegisterReflection(MethodRegistry& registry);

}  // namespace mainstay::api
