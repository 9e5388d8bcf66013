// The status with which a member stops after it was removed from its cluster.
#pragma once

#include "base/common/status.h"

namespace mainstay::member {

// Returns the error with which a member stops after it was removed from its cluster. Server::Open()
// and Server::OnFatal() report this error. The member can never rejoin with its current data
// directory.
Status RemovedFromCluster();
// Returns true if `status` came from RemovedFromCluster().
bool WasRemoved(const Status& status);

}  // namespace mainstay::member
