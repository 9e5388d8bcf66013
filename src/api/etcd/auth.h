// Handlers of the etcdserverpb.Auth service, which manages users, roles, permissions and logins.
// Each handler serves the RPC of the same name in proto/etcdserverpb/rpc.proto, and runs on the
// call's event loop.
//
// Role        A request that changes users or roles goes through the Raft log, as in etcd, and its
//             permission is checked when the entry is applied. A read-only request does not go
//             through the Raft log. It waits for a read barrier (Raft's ReadIndex), which makes it
//             linearizable.
// Sources     etcd: server/etcdserver/api/v3rpc/auth.go.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api::auth_service {

// Adds the Auth service to `registry`.
void Register(MethodRegistry& registry);

}  // namespace mainstay::api::auth_service
