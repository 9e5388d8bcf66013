// Handlers of the etcdserverpb.Auth service, which manages users, roles, permissions and logins.
// Each function handles the RPC of the same name in proto/etcdserverpb/rpc.proto, and runs on the
// call's event loop.
//
// Role        A request that changes users or roles goes through the Raft log, as in etcd, and its
//             permission is checked when the entry is applied. A read-only request does not go
//             through the Raft log. It waits for a read barrier (Raft's ReadIndex), which makes it
//             linearizable.
// Sources     etcd: server/etcdserver/api/v3rpc/auth.go.
#pragma once

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::auth_service {

void Enable(const CallPtr& call, Buffer request);
void Disable(const CallPtr& call, Buffer request);
void Status(const CallPtr& call, Buffer request);
void Authenticate(const CallPtr& call, Buffer request);
void UserAdd(const CallPtr& call, Buffer request);
void UserGet(const CallPtr& call, Buffer request);
void UserList(const CallPtr& call, Buffer request);
void UserDelete(const CallPtr& call, Buffer request);
void UserChangePassword(const CallPtr& call, Buffer request);
void UserGrantRole(const CallPtr& call, Buffer request);
void UserRevokeRole(const CallPtr& call, Buffer request);
void RoleAdd(const CallPtr& call, Buffer request);
void RoleGet(const CallPtr& call, Buffer request);
void RoleList(const CallPtr& call, Buffer request);
void RoleDelete(const CallPtr& call, Buffer request);
void RoleGrantPermission(const CallPtr& call, Buffer request);
void RoleRevokePermission(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::auth_service
