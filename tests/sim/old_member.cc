#include "tests/sim/old_member.h"

#include <algorithm>
#include <chrono>
#include <string>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "tests/sim/faults.h"

namespace mainstay::sim {
namespace {

// Elects `terms` leaders one after the other, writes through each, and stops all members.
// Returns the highest committed index.
uint64_t RunOlderLineage(Cluster& older, uint64_t terms) {
  uint64_t last_index = 0;
  for (uint64_t term = 0; term < terms; ++term) {
    older.StartAll();
    while (!std::ranges::all_of(older.nodes, [](const auto& node) { return node->ready(); })) {
      MS_CHECK(!older.world.failed());
      older.world.RunFor(std::chrono::milliseconds(100));
    }
    for (int i = 0; i < 10; ++i) {
      std::string put;
      AppendBytesField(&put, 1, fmt::format("older/{}", i));
      older.client_network.Write(0, member::RequestKind::kPut, put, std::chrono::seconds(1),
                                 [](const Response&) {});
    }
    older.world.RunFor(std::chrono::milliseconds(200));
    for (const std::unique_ptr<Node>& node : older.nodes) {
      last_index = std::max(last_index, node->server().GetStatus().raft_index);
      node->Stop();
    }
  }
  return last_index;
}

}  // namespace

OldMember::OldMember(Cluster& cluster, Node& current) : world_(cluster.world) {
  ClusterOptions options;
  options.members = static_cast<int>(cluster.nodes.size());
  Cluster older(world_.random().Next64(), options);
  last_index_ = RunOlderLineage(older, 1 + world_.random().Below(4));
  Node& source = *older.nodes[static_cast<size_t>(current.number())];
  node_ = std::make_unique<Node>(Node::Params{.world = world_,
                                              .network = cluster.network,
                                              .history = nullptr,
                                              .number = options.members,
                                              .options = source.options(),
                                              .latencies = {}});
  node_->PutDataDir(source.CopyDataDir());
  if (const Status status = node_->Start(); !status.ok()) {
    world_.Violation("a member of an older lineage does not start: " + status.ToString());
  }
}

OldMember::~OldMember() {
  if (running()) {
    node_->LosePower(Survival::kEverything);
  }
}

void OldMember::Leave() {
  if (!running()) {
    return;
  }
  const member::MemberStatus status = node_->server().GetStatus();
  if (status.leader != raft::kNoMember || status.raft_index > last_index_) {
    world_.Violation("a member of an older lineage has taken part in the cluster");
  }
  node_->Kill();
}

// Simulates an operator who starts one member on a data directory from before a restore, and who
// corrects the mistake after `length`.
void Faults::StartOldMember(Span length) {
  const auto knows_lineage = [](const std::unique_ptr<Node>& node) {
    return node->ready() && node->server().lineage().id != 0;
  };
  if (DataIsMissing() || cluster_.nodes.size() < 3 ||
      !std::ranges::all_of(cluster_.nodes, knows_lineage)) {
    return;
  }
  Node& current = AnyNode();
  current.Stop();
  current.absent = true;
  OldMember& old = *old_members_.emplace_back(std::make_unique<OldMember>(cluster_, current));
  world_.After(length, [this, &old, &current] {
    old.Leave();
    current.absent = false;
    ended_ ? cluster_.StartAll() : StartNow(current);
  });
}

}  // namespace mainstay::sim
