// The address under which others reach this machine, when the operator named none.
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::main {

// Of the interface that the default route leaves by, IPv4 first. Nothing is sent. NotFound without
// such a route.
StatusOr<std::string> DefaultHost();

}  // namespace mainstay::main
