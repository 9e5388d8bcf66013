// Maintenance.Downgrade: validates, starts or cancels the cluster's move to the minor version before.
//
// Threads  Any; see sequence.h.
#pragma once

#include <string>

#include "member/replication/consensus.h"
#include "member/server/sequence.h"
#include "member/server/server.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

// Answers with a DowngradeResult.
Sequence RunDowngrade(const membership::Cluster& cluster,
                      Consensus& consensus,
                      Server::DowngradeAction action,
                      std::string version,
                      Responder responder);

}  // namespace mainstay::server
