// Finds the IP address that a member advertises if it listens on 0.0.0.0 and the operator has not
// set an advertise URL.
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::cmd {

// Returns the local address of the interface that has the default route, preferring IPv4. Sends no
// packets. Returns NotFound if there is no default route.
StatusOr<std::string> DefaultHost();

}  // namespace mainstay::cmd
