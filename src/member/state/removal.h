// The end of a member that was removed from its cluster.
#pragma once

#include "base/common/status.h"

namespace mainstay::server {

// The Status that Server::OnFatal() hears, or Server::Open() returns, then: nothing is broken, but
// the member can never come back, and its data directory is of no more use.
Status RemovedFromCluster();
bool WasRemoved(const Status& status);

}  // namespace mainstay::server
