// Handlers of the etcdserverpb.Maintenance service. Each function handles the RPC of the same name
// in proto/etcdserverpb/rpc.proto, and runs on the call's event loop. Snapshot is implemented in
// snapshot.cc.
//
// Sources     etcd: server/etcdserver/api/v3rpc/maintenance.go.
#pragma once

#include <memory>

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::maintenance {

void Alarm(const CallPtr& call, Buffer request);
void Status(const CallPtr& call, Buffer request);
void Defragment(const CallPtr& call, Buffer request);
void Hash(const CallPtr& call, Buffer request);
void HashKv(const CallPtr& call, Buffer request);
std::unique_ptr<StreamHandler> Snapshot(const CallPtr& call);
void MoveLeader(const CallPtr& call, Buffer request);
void Downgrade(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::maintenance
