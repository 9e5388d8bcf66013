#include "tests/sim/cluster.h"

#include <algorithm>
#include <string>
#include <utility>

#include "fmt/format.h"

namespace mainstay::sim {

Cluster::Cluster(uint64_t seed, ClusterOptions options)
    : world(seed),
      history(world),
      network(world,
              options.quality,
              [this, one_lineage = options.one_lineage](int from, const raft::Message& message) {
                // Check only messages from the cluster's own nodes. A higher node number belongs to
                // an OldMember, which deliberately runs on outdated data.
                if (one_lineage && static_cast<size_t>(from) < nodes.size()) {
                  CheckMessage(from, message);
                  requests.OnSent(message);
                }
              }),
      nodes(MakeNodes(options)),
      client_network(world, nodes, requests) {
  history.OnApplied(
      [this](backend::AppliedPosition at) { requests.OnApplied({at.term, at.index}); });
}

// Stops all members before any field is destroyed. A stopping member fails its pending requests,
// and those responses go to the ClientNetwork, which must therefore still exist.
Cluster::~Cluster() {
  for (const std::unique_ptr<Node>& node : nodes) {
    if (node->running()) {
      node->LosePower(Survival::kEverything);
    }
  }
}

std::vector<std::unique_ptr<Node>> Cluster::MakeNodes(const ClusterOptions& options) {
  member::Options server = options.server;
  for (int i = 0; i < options.members; ++i) {
    server.initial_cluster.push_back({fmt::format("m{}", i), {Network::PeerUrlOf(i)}});
  }
  std::vector<std::unique_ptr<Node>> out;
  for (int i = 0; i < options.members; ++i) {
    server.name = fmt::format("m{}", i);
    server.data_dir = "/" + server.name;
    server.advertise_client_urls = {fmt::format("http://10.0.0.{}:2379", i + 1)};
    const auto number = static_cast<size_t>(i);
    const Machine machine = number < options.machines.size() ? options.machines[number] : Machine();
    out.push_back(std::make_unique<Node>(
        Node::Params{world, network, options.one_lineage ? &history : nullptr, i, server,
                     machine.latencies, machine.drift_ppm, options.store}));
    out.back()->disk().SetVolumeBytes(machine.volume_bytes);
    if (machine.adjust_options) {
      machine.adjust_options(out.back()->options());
    }
  }
  return out;
}

void Cluster::StartAll() {
  for (const std::unique_ptr<Node>& node : nodes) {
    if (!node->running() && !node->absent) {
      if (const Status status = node->Start(); !status.ok()) {
        world.Violation(fmt::format("member {} does not start: {}", node->number(),
                                    std::string(Message(status))));
      }
    }
  }
}

int Cluster::Leader() const {
  std::map<MemberId, size_t> followers;
  for (const std::unique_ptr<Node>& node : nodes) {
    if (node->running()) {
      ++followers[node->server().GetStatus().leader];
    }
  }
  for (const std::unique_ptr<Node>& node : nodes) {
    if (node->running() && followers[node->server().Header().member_id] > nodes.size() / 2) {
      return node->number();
    }
  }
  return -1;
}

void Cluster::CheckMessage(int from, const raft::Message& message) {
  using enum raft::MessageType;
  if (message.term == Term(0)) {
    // Skip a message without a term. Such a message is a snapshot that repairs a peer's lost store.
    // Followers send those too, so the sender need not be a leader.
    return;
  }
  if (message.type == kApp || message.type == kHeartbeat || message.type == kSnap) {
    const auto [leader, is_new] = leaders_.emplace(message.term, message.from);
    if (!is_new && leader->second != message.from) {
      world.Violation(fmt::format("two leaders in term {}", message.term.value()));
    }
  } else if (message.type == kVoteResp && !message.reject) {
    const auto [vote, is_new] = votes_.emplace(std::pair(message.from, message.term), message.to);
    if (!is_new && vote->second != message.to) {
      world.Violation(fmt::format("member {} votes twice in term {}", from, message.term.value()));
    }
  }
}

}  // namespace mainstay::sim
