// Validates Raft messages from other members before they reach the Raft core.
//
// Role        The checks reject messages that no correct member sends and that could crash a
//             Mainstay or etcd member. They cannot detect a forged message that is well-formed.
//             Only peer certificates protect against that.
// Threads     The functions are thread-safe.
#pragma once

#include <cstddef>

#include "base/common/status.h"
#include "raft/types.h"
#include "store/membership/cluster.h"

namespace mainstay::member {

// Maximum size of an entry's data. The entry must fit in a WAL record and in a peer transport
// frame, both of which are limited to 512 MiB.
inline constexpr size_t kPeerEntryBytesMax = 511 << 20;

// Validates a Raft message from a peer. Returns InvalidArgument, with the reason, if the whole
// message must be dropped.
Status CheckPeerMessage(const raft::Message& message);

// Validates an entry that a peer proposes, and rewrites it in its canonical encoding. Returns
// InvalidArgument, with the reason, if the entry must not be appended to the Raft log.
Status AdmitPeerProposal(const membership::Cluster& cluster, raft::Entry* entry);

}  // namespace mainstay::member
