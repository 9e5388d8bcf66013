// Cluster assembles a simulated cluster: the members, their networks and the History of what they
// have committed. It has no clients and injects no faults. run.cc adds those, and some tests drive
// a Cluster directly.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "tests/sim/client_network.h"
#include "tests/sim/history.h"
#include "tests/sim/network.h"
#include "tests/sim/node.h"
#include "tests/sim/request_checker.h"
#include "tests/sim/world.h"
#include "tests/support/default_options.h"

namespace mainstay::sim {

// The performance characteristics of one simulated machine.
struct Machine {
  Latencies latencies;
  int64_t drift_ppm = 0;  // Clock drift in parts per million.
  // If set, changes ClusterOptions::server for the member on this machine.
  std::function<void(member::Options&)> adjust_options = nullptr;
  // The size of the disk. If it is set, a member that fails for lack of space fails the run.
  uint64_t volume_bytes = UINT64_MAX;
};

struct ClusterOptions {
  // Use small WAL segments. They are cheap to create, and members switch to a new segment often.
  ClusterOptions() { server.wal_segment_bytes = 256 << 10; }
  int members = 3;
  std::vector<Machine> machines;  // Members beyond the end of this list get a default Machine.
  NetworkQuality quality;
  // If true, the simulator checks that all members have identical stores and that each term has one
  // leader. A test that restores a snapshot must set this to false, because a restored cluster
  // reuses revisions and terms.
  bool one_lineage = true;
  // The options of every member. Cluster fills in the name, the data directory and the URLs.
  member::Options server = testing::DefaultOptions();
  testing::FileBackendOptions store;
};

class Cluster {
 public:
  Cluster(uint64_t seed, ClusterOptions options);
  ~Cluster();

  // Starts every stopped member that is not marked absent. Fails the run if a member cannot start.
  void StartAll();
  // Returns the number of the node that a majority regards as leader, or -1 if there is none.
  int Leader() const;

  World world;
  History history;
  RequestChecker requests{world};
  Network network;
  std::vector<std::unique_ptr<Node>> nodes;
  ClientNetwork client_network;

 private:
  // Checks a sent Raft message: a term has at most one leader, and a member votes at most once in a
  // term.
  void CheckMessage(int from, const raft::Message& message);
  std::vector<std::unique_ptr<Node>> MakeNodes(const ClusterOptions& options);

  std::map<Term, MemberId> leaders_;                     // The leader of each term.
  std::map<std::pair<MemberId, Term>, MemberId> votes_;  // The vote of each member in each term.
};

}  // namespace mainstay::sim
