// Handlers of the v3lockpb.Lock service (proto/v3lockpb/v3lock.proto). A lock is a queue of keys
// (lock_queue.h), and the owner of the oldest key holds the lock. Both functions run on the call's
// event loop.
//
// Sources     etcd: server/etcdserver/api/v3lock/lock.go.
#pragma once

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::lock {

void Lock(const CallPtr& call, Buffer request);
void Unlock(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::lock
