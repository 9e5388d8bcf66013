// How the process divides its limit on open files.
//
// Errors  FailedPrecondition, with etcd's text, if the limit leaves nothing for connections.
#pragma once

#include <cstddef>

#include "base/common/status.h"

namespace mainstay::main {

// The remainder is for the log, the loops, the links to other members and snapshots.
struct OpenFileShares {
  size_t connections = 0;  // of all ports together
  int store = 0;           // of one store; two are open while one replaces the other
};

// Raises the soft limit to the hard one, as Go's runtime does, and divides it.
StatusOr<OpenFileShares> ClaimOpenFiles();

}  // namespace mainstay::main
