// Handlers of the etcdserverpb.KV service. Each function handles the RPC of the same name in
// proto/etcdserverpb/rpc.proto, and runs on the call's event loop. Range and RangeStream are
// implemented in range.cc.
//
// Sources     etcd: server/etcdserver/api/v3rpc/key.go.
#pragma once

#include <memory>

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::kv {

void Range(const CallPtr& call, Buffer request);
std::unique_ptr<StreamHandler> RangeStream(const CallPtr& call);
void Put(const CallPtr& call, Buffer request);
void DeleteRange(const CallPtr& call, Buffer request);
void Txn(const CallPtr& call, Buffer request);
void Compact(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::kv
