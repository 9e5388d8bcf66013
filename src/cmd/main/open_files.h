// Divides the process's limit on open files between network connections and the store.
#pragma once

#include <cstddef>

#include "base/common/status.h"

namespace mainstay::main {

// The number of file descriptors for each use. The remaining descriptors are reserved for the WAL,
// event loops, outgoing peer connections and snapshots.
struct OpenFileShares {
  size_t connections = 0;  // Accepted connections on all ports together.
  int store = 0;  // Files of one store. Two stores are open while a snapshot is installed.
};

// Raises the soft limit on open files to the hard limit, as Go's runtime does, and divides it.
// Returns FailedPrecondition, with etcd's text, if the limit leaves nothing for connections.
StatusOr<OpenFileShares> ClaimOpenFiles();

}  // namespace mainstay::main
