// A fault: a client requests all keys and then reads very slowly, or not at all for a while.
//
// It uses the store as the Range handler does, and checks three things:
//   - The replaced index memory that readers keep alive stays within the member's budget.
//   - It loses its hold once it has delayed a compaction beyond the budget, and not without cause.
//   - If it gets to the end, it has read exactly what the store held when it began.
#pragma once

#include "tests/sim/node.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// Starts such a client on `node`. It reads the rest of its response after `length`, and it ends
// early if the member stops. REQUIRES: node.ready().
void StartStalledReader(World& world, Node& node, Span length);

}  // namespace mainstay::sim
