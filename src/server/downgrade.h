// Maintenance.Downgrade: validates, starts or cancels the cluster's move to the minor version before.
//
// Threads  Any; see sequence.h.
#pragma once

#include <string>

#include "membership/cluster.h"
#include "replication/consensus.h"
#include "server/sequence.h"
#include "server/server.h"

namespace mainstay::server {

// Answers with a DowngradeResult.
Sequence RunDowngrade(const membership::Cluster& cluster,
                      Consensus& consensus,
                      Server::DowngradeAction action,
                      std::string version,
                      Responder responder);

}  // namespace mainstay::server
