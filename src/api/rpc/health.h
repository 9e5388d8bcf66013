// Handlers of gRPC's standard services: grpc.health.v1.Health, and server reflection in versions v1
// and v1alpha.
#pragma once

#include <memory>

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc {

// Handlers of the Health service. As in etcd, only the empty service name is known. Its status is
// NOT_SERVING while the member is starting or HealthInfo::serving is false, which tells clients to
// use another member.
void HealthCheck(const CallPtr& call, Buffer request);
std::unique_ptr<StreamHandler> HealthWatch(const CallPtr& call);
void HealthList(const CallPtr& call, Buffer request);

// Handlers of server reflection, which lets tools such as grpcurl discover the services. etcd does
// not offer reflection.
std::unique_ptr<StreamHandler> ReflectionV1(const CallPtr& call);
std::unique_ptr<StreamHandler> ReflectionV1Alpha(const CallPtr& call);

}  // namespace mainstay::rpc
