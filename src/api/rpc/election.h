// v3electionpb.Election: a queue of keys (lock_queue.h), whose first leads; its value is what the
// leader proclaims.
//
// Sources  etcd: server/etcdserver/api/v3election/election.go.
#pragma once

#include <memory>

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::election {

void Campaign(const CallPtr& call, Buffer request);
void Proclaim(const CallPtr& call, Buffer request);
void Leader(const CallPtr& call, Buffer request);
void Resign(const CallPtr& call, Buffer request);
// Tells who leads, each value that is proclaimed, and who leads next.
std::unique_ptr<StreamHandler> Observe(const CallPtr& call);

}  // namespace mainstay::rpc::election
