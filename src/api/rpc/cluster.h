// Handlers of the etcdserverpb.Cluster service, which lists and changes the cluster's members. Each
// function handles the RPC of the same name in proto/etcdserverpb/rpc.proto, and runs on the call's
// event loop.
//
// Sources     etcd: server/etcdserver/api/v3rpc/member.go.
#pragma once

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::cluster {

void MemberAdd(const CallPtr& call, Buffer request);
void MemberRemove(const CallPtr& call, Buffer request);
void MemberUpdate(const CallPtr& call, Buffer request);
void MemberPromote(const CallPtr& call, Buffer request);
void MemberList(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::cluster
