// Handlers of the etcdserverpb.Lease service. Grant() handles the RPC LeaseGrant in
// proto/etcdserverpb/rpc.proto, and so on. All functions run on the call's event loop.
//
// Sources     etcd: server/etcdserver/api/v3rpc/lease.go.
#pragma once

#include <memory>

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::lease_service {

void Grant(const CallPtr& call, Buffer request);
void Revoke(const CallPtr& call, Buffer request);
std::unique_ptr<StreamHandler> KeepAlive(const CallPtr& call);
void TimeToLive(const CallPtr& call, Buffer request);
void Leases(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::lease_service
