// OldMember simulates a member that is started on a data directory from before a restore.
//
// The old member has the same cluster ID and member ID as a current member, but another history ID.
// Its Raft term is usually higher and its log longer, so it would win an election if the other
// members admitted it.
#pragma once

#include <cstdint>
#include <memory>

#include "tests/sim/cluster.h"

namespace mainstay::sim {

class OldMember {
 public:
  // Creates the old data by running a second cluster with the same flags in a separate World. Then
  // takes the data directory of the member that has the same ID as `current`, and starts a member
  // with that directory on the network of `cluster`.
  // REQUIRES: `current` is not running.
  OldMember(Cluster& cluster, Node& current);
  ~OldMember();

  bool running() const { return node_->running(); }
  // Stops the member. It is a violation if the member has followed a leader or applied an entry.
  void Leave();

 private:
  World& world_;
  std::unique_ptr<Node> node_;
  // The highest Raft index that was committed in the cluster from which the old data comes.
  uint64_t last_index_ = 0;
};

}  // namespace mainstay::sim
