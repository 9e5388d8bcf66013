// Handlers of the v3electionpb.Election service (proto/v3electionpb/v3election.proto). An election
// is a queue of keys (lock_queue.h). The owner of the oldest key is the leader, and the value of
// that key is the value that the leader has proclaimed. All functions run on the call's event loop.
//
// Sources     etcd: server/etcdserver/api/v3election/election.go.
#pragma once

#include <memory>

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::election {

void Campaign(const CallPtr& call, Buffer request);
void Proclaim(const CallPtr& call, Buffer request);
void Leader(const CallPtr& call, Buffer request);
void Resign(const CallPtr& call, Buffer request);
// Returns a handler that streams the current leader, each value that it proclaims, and each later
// leader.
std::unique_ptr<StreamHandler> Observe(const CallPtr& call);

}  // namespace mainstay::rpc::election
