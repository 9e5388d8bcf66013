// etcdserverpb.Watch: a bidirectional stream on top of watch::Hub.
//
// Sources  etcd: server/etcdserver/api/v3rpc/watch.go.
#pragma once

#include <memory>

#include "api/rpc/call.h"

namespace mainstay::rpc {

std::unique_ptr<StreamHandler> Watch(const CallPtr& call);

}  // namespace mainstay::rpc
