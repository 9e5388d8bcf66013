// v3lockpb.Lock: a queue of keys (lock_queue.h), whose first one holds the lock.
//
// Sources  etcd: server/etcdserver/api/v3lock/lock.go.
#pragma once

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::lock {

void Lock(const CallPtr& call, Buffer request);
void Unlock(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::lock
