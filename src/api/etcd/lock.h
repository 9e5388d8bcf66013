// Handlers of the v3lockpb.Lock service (proto/v3lockpb/v3lock.proto). A lock is a queue of keys
// (lock_queue.h), and the owner of the oldest key holds the lock. The handlers run on the call's
// event loop.
//
// Sources     etcd: server/etcdserver/api/v3lock/lock.go.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api::lock {

// Adds the Lock service to `registry`.
void Register(MethodRegistry& registry);

}  // namespace mainstay::api::lock
