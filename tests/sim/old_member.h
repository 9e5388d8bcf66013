// OldMember simulates a member that is started on a data directory from before a restore.
//
// The old member has the same cluster ID and member ID as a current member. Only its lineage ID,
// which changes at each restore, tells it apart. Its Raft term is usually higher and its log
// longer, so it would win an election if the other members accepted it.
#pragma once

#include <cstdint>
#include <memory>

#include "tests/sim/cluster.h"

namespace mainstay::sim {

class OldMember {
 public:
  // Starts a member that has the same ID as `current` but data from before a restore, and connects
  // it to the network of `cluster`. To produce that data, the constructor first runs a second
  // cluster with the same flags in a separate simulation.
  // REQUIRES: `current` is not running.
  OldMember(Cluster& cluster, Node& current);
  ~OldMember();

  bool running() const { return node_->running(); }
  // Stops the old member. Fails the run if it has followed a leader or applied an entry, because
  // the cluster should have refused it.
  void Leave();

 private:
  World& world_;
  std::unique_ptr<Node> node_;
  // The highest Raft index that was committed in the cluster from which the old data comes.
  uint64_t last_index_ = 0;
};

}  // namespace mainstay::sim
