// Checks a decoded Raft message from another member before the core sees it.
//
// Role        Keeps out what no correct member sends and what would stop a Mainstay or etcd member.
//             It cannot detect a well-formed lie: that needs peer certificates.
// Threads     Any.
// Limits      kPeerCounterMax, kPeerEntryBytesMax.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/common/status.h"
#include "raft/types.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

// No term or index gets this high, and counting on from here cannot overflow.
inline constexpr uint64_t kPeerCounterMax = 1'000'000'000'000'000'000;
// An entry must fit into a log record and into a frame between members, 512 MiB each.
inline constexpr size_t kPeerEntryBytesMax = 511 << 20;

// InvalidArgument with the reason if the whole message must be dropped.
Status CheckPeerMessage(const raft::Message& message);

// Rewrites an entry that a peer proposes into canonical form. InvalidArgument with the reason if it
// must not enter the log.
Status AdmitPeerProposal(const membership::Cluster& cluster, raft::Entry* entry);

}  // namespace mainstay::server
