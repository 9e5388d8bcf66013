// Handlers of the etcdserverpb.KV service. Each handler serves the RPC of the same name in
// proto/etcdserverpb/rpc.proto, and runs on the call's event loop. Range and RangeStream are
// implemented in range.cc.
//
// Sources     etcd: server/etcdserver/api/v3rpc/key.go.
#pragma once

#include <memory>

#include "api/rpc/method_registry.h"

namespace mainstay::api::kv {

// Adds the KV service to `registry`.
void Register(MethodRegistry& registry);

void Range(const CallPtr& call, Buffer request);
std::unique_ptr<StreamHandler> RangeStream(const CallPtr& call);

}  // namespace mainstay::api::kv
