// etcdserverpb.Cluster: who belongs to the cluster, and its changes.
//
// Sources  etcd: server/etcdserver/api/v3rpc/member.go.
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
