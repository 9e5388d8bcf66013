// Implements the Maintenance.Downgrade RPC, which validates, starts or cancels a downgrade of the
// cluster to the previous minor version.
//
// Threads     RunDowngrade() is a coroutine that may be started on any thread (see sequence.h).
#pragma once

#include <string>

#include "member/context/sequence.h"
#include "member/replication/consensus.h"
#include "member/server/server.h"
#include "store/membership/cluster.h"

namespace mainstay::member {

// Performs `action` and responds with a DowngradeResult that holds the current cluster version.
// `version` is the target version. It is ignored when `action` is kCancel.
Sequence RunDowngrade(const membership::Cluster& cluster,
                      Consensus& consensus,
                      Server::DowngradeAction action,
                      std::string version,
                      Responder responder);

}  // namespace mainstay::member
