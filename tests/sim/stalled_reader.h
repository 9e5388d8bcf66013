// The "reader" fault: a client requests all keys and then reads the response very slowly, or not at
// all for a while.
//
// The reader uses the store as the Range handler does, and checks three things:
// - The old index memory that readers keep alive stays within the member's budget.
// - The read is aborted once it has delayed a compaction beyond the budget, and is never aborted
//   without a reason.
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
