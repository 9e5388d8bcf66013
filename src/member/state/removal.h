// The status with which a member stops after it was removed from its cluster.
#pragma once

#include "base/common/status.h"

namespace mainstay::server {

// Returns the status that Server::OnFatal() reports, or Server::Open() returns, for a removed
// member. Nothing is damaged, but the member can never rejoin with this data directory.
Status RemovedFromCluster();
// Returns true if `status` came from RemovedFromCluster().
bool WasRemoved(const Status& status);

}  // namespace mainstay::server
