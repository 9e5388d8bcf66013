// Divides the process's limit on open files between network connections and the key-value store.
#pragma once

#include <cstddef>

#include "base/common/status.h"

namespace mainstay::cmd::main {

// How many file descriptors client and peer connections may use, and how many the store may use.
// The remaining descriptors are reserved for the WAL, event loops, outgoing peer connections and
// snapshots.
struct OpenFileShares {
  size_t connections = 0;  // Maximum number of accepted connections, summed over all ports.
  // The maximum number of files that one key-value store may keep open. While a Raft snapshot is
  // being installed, the old and the new store are both open, and each may use this many.
  int store = 0;
};

// Raises the soft limit on open files to the hard limit, as Go's runtime does, and returns how many
// descriptors go to connections and to the store. Returns FailedPrecondition, with etcd's error
// text, if the limit is too low to leave any for connections. They get at most `connections_max`.
StatusOr<OpenFileShares> ClaimOpenFiles(size_t connections_max);

}  // namespace mainstay::cmd::main
