// Handlers of the v3electionpb.Election service (proto/v3electionpb/v3election.proto). An election
// is a queue of keys (lock_queue.h). The owner of the oldest key is the leader, and the value of
// that key is the value that the leader has proclaimed. The handlers run on the call's event loop.
//
// Sources     etcd: server/etcdserver/api/v3election/election.go.
#pragma once

#include "api/rpc/method_registry.h"

namespace mainstay::api::election {

// Adds the Election service to `registry`.
void Register(MethodRegistry& registry);

}  // namespace mainstay::api::election
