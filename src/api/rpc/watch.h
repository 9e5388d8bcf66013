// Handler of the etcdserverpb.Watch service. It forwards the client's requests to watch::Hub and
// sends the hub's responses back. It runs on the call's event loop.
//
// Sources     etcd: server/etcdserver/api/v3rpc/watch.go.
#pragma once

#include <memory>

#include "api/rpc/call.h"

namespace mainstay::rpc {

// Returns the handler for a new Watch stream.
std::unique_ptr<StreamHandler> Watch(const CallPtr& call);

}  // namespace mainstay::rpc
