// The peer host receives everything that arrives from other members. It implements the callbacks
// of the peer transport (member/transport/peers.h). It validates Raft messages and passes them to
// RaftDriver, passes snapshots to SnapshotReceiver, and passes other HTTP requests to PeerRoutes.
//
// Threads     The methods run on the threads that transport::Host documents, and never block.
#pragma once

#include <memory>

#include "member/transport/peers.h"

namespace mainstay::member {

class Components;

// Returns the peer host of `member`, which must outlive it.
std::unique_ptr<transport::Host> NewPeerHost(Components& member);

}  // namespace mainstay::member
