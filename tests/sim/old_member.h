// sim::OldMember: a member of an older history that returns in the place of a current member.
//
// It has the same cluster ID and member ID as the member that it stands in for. Its Raft term is
// usually higher and its log longer, so it would win an election if the others listened to it.
#pragma once

#include <cstdint>
#include <memory>

#include "tests/sim/cluster.h"

namespace mainstay::sim {

class OldMember {
 public:
  // Runs another cluster with the same flags in a world of its own, and starts a copy of one of its
  // members in `cluster`'s network. REQUIRES: `place` is not running.
  OldMember(Cluster& cluster, Node& current);
  ~OldMember();

  bool running() const { return node_->running(); }
  // Stops the member. It is a violation if the member has followed a leader or applied an entry.
  void Leave();

 private:
  World& world_;
  std::unique_ptr<Node> node_;
  uint64_t last_index_ = 0;  // The highest index that its own history has committed.
};

}  // namespace mainstay::sim
