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
  // Runs a second cluster with the same flags in a separate World. Then copies the data directory
  // of the member that corresponds to `current`, and starts that copy on `cluster`'s network.
  // REQUIRES: `current` is not running.
  OldMember(Cluster& cluster, Node& current);
  ~OldMember();

  bool running() const { return node_->running(); }
  // Stops the member. It is a violation if the member has followed a leader or applied an entry.
  void Leave();

 private:
  World& world_;
  std::unique_ptr<Node> node_;
  uint64_t last_index_ = 0;  // The highest index that the older history has committed.
};

}  // namespace mainstay::sim
