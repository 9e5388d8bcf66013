// sim::Cluster: members, their network and what they have committed: one simulated run without its
// clients and faults.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "tests/sim/client_network.h"
#include "tests/sim/history.h"
#include "tests/sim/network.h"
#include "tests/sim/node.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

struct Machine {
  Latencies latencies;
  int64_t drift_ppm = 0;  // of its clock
};

struct ClusterOptions {
  ClusterOptions() { server.wal_segment_bytes = 256 << 10; }  // segments end often, and cost little
  int members = 3;
  std::vector<Machine> machines;  // of the first members; the others' are as usual
  NetworkQuality quality;
  // False for a test that restores the cluster. Stores and elections are then not compared.
  bool one_history = true;
  server::Options server;  // of every member, but for its name, directory and URLs
};

class Cluster {
 public:
  Cluster(uint64_t seed, ClusterOptions options);
  ~Cluster();

  // Starts every member that does not run. A start that fails is a violation.
  void StartAll();
  // The member that others follow; -1: none is known to a majority.
  int Leader() const;

  World world;
  History history;
  Network network;
  std::vector<std::unique_ptr<Node>> nodes;
  ClientNetwork client_network;

 private:
  // What no member may ever say, whatever the faults.
  void CheckMessage(int from, const raft::Message& message);
  std::vector<std::unique_ptr<Node>> MakeNodes(const ClusterOptions& options);

  std::map<Term, MemberId> leaders_;                     // who leads in each term
  std::map<std::pair<MemberId, Term>, MemberId> votes_;  // whom each member elected
};

}  // namespace mainstay::sim
