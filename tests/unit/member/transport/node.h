// Helpers that run the peer transport on loopback ports without a member behind it. A RecordingHost
// records what each transport receives.
#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "fmt/format.h"

#include "base/env/executor.h"
#include "member/transport/network.h"
#include "tests/unit/member/transport/recording_host.h"

namespace mainstay::transport {

inline constexpr ClusterId kCluster{0xabc};
inline constexpr size_t kStreams = 4;  // Number of streams between two members.

// The transport of one member, which listens on its own port.
struct Node {
  explicit Node(uint64_t member,
                NetworkOptions options = {},
                int port = 0,
                Clock& clock = SystemClock())
      : id(member) {
    char pattern[] = "/tmp/transport-XXXXXX";
    dir = ::mkdtemp(pattern);
    host = std::make_unique<RecordingHost>(dir);
    if (options.listen_urls.empty()) {
      options.listen_urls = {fmt::format("http://127.0.0.1:{}", port)};
    }
    scheme = options.listen_urls[0].substr(0, options.listen_urls[0].find(':'));
    StatusOr<std::unique_ptr<Network>> made = NewNetwork(options, {clock, *pool, metrics});
    EXPECT_TRUE(made.ok()) << made.status();
    network = *std::move(made);
    peer_urls = {url()};
  }
  ~Node() {
    network = nullptr;
    host = nullptr;
    std::filesystem::remove_all(dir);
  }
  int port() const { return network->ports()[0]; }
  std::string url() const { return fmt::format("{}://127.0.0.1:{}", scheme, port()); }

  MemberId id;
  std::string dir, scheme;
  std::vector<std::string> peer_urls;  // The URLs at which other nodes dial this node.
  MetricRegistry metrics;
  std::unique_ptr<RecordingHost> host;
  std::unique_ptr<WorkPool> pool = NewThreadPool("bg", 2, 100);
  std::unique_ptr<Network> network;
};

// Returns the member list that consists of `nodes`.
inline Members Of(const std::vector<Node*>& nodes) {
  Members out;
  for (const Node* node : nodes) {
    out.members.push_back({node->id, node->peer_urls});
  }
  return out;
}
// Starts the transports of `nodes` as one cluster.
inline void StartAll(const std::vector<Node*>& nodes) {
  for (Node* node : nodes) {
    node->network->Start(*node->host, kCluster, node->id, Of(nodes));
  }
}
// Waits until all streams between `nodes` are connected. Returns false on a timeout.
inline bool AllConnected(const std::vector<Node*>& nodes) {
  bool out = true;
  for (Node* node : nodes) {
    for (Node* other : nodes) {
      out = out && (node == other || node->host->WaitForEvent(other->id, "connected", kStreams));
    }
  }
  return out;
}
// Calls StartAll() and then AllConnected().
inline bool StartAndConnect(const std::vector<Node*>& nodes) {
  StartAll(nodes);
  return AllConnected(nodes);
}

// Returns a message that carries `number` in its index field, so that a test can check the order of
// delivery.
inline raft::Message Numbered(raft::MessageType type,
                              const Node& from,
                              const Node& to,
                              uint64_t number) {
  return {.type = type, .to = to.id, .from = from.id, .term = Term(1), .index = Index(number)};
}

}  // namespace mainstay::transport
