// The "reader" fault: a client requests all keys and then reads the response very slowly, or not at
// all for a while.
//
// Such a reader keeps old versions of the key index in memory, and keeps compactions from deleting
// its revision. The member limits both. The simulated reader checks three things:
// - The memory for old index versions stays within its limit.
// - The read is aborted once the store has grown too much while a compaction waits for it. It is
//   never aborted without a reason.
// - A read that completes returns exactly what the store held when the read began.
#pragma once

#include "tests/sim/node.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// Starts a client that requests all keys from `node` and then stalls. After the duration `length`,
// the client reads the rest of the response. It gives up if the member stops.
// REQUIRES: node.ready().
void StartStalledReader(World& world, Node& node, Span length);

}  // namespace mainstay::sim
