// Derives the parameters of a run from its seed: server options, machine speeds, network quality
// and the fault schedule. Many limits are set very low so that a short run reaches them often.
#pragma once

#include "tests/sim/cluster.h"
#include "tests/sim/faults.h"
#include "tests/sim/run.h"

namespace mainstay::sim {

struct Conditions {
  ClusterOptions cluster;
  FaultOptions faults;
  bool backups = false;       // True if the members make backups.
  bool small_quotas = false;  // True if history keeps filling the stores.
  // What member 0 seems to be to the other members of a hostile run.
  Network::Implementation first_member = Network::Implementation::kCurrent;
  int64_t clock_error_ppm = 0;  // The largest clock drift of any member.
  size_t fragment_bytes = 0;    // The size at which watch responses are fragmented.
  Span client_pause_max{0};     // The longest pause between a client's requests in a busy period.
  // The longest one-way delay between a client and a member.
  Span client_delay_max = ClientNetwork::kDelayMax;
  // The percentage of client requests and responses that are lost, until the faults are healed.
  double client_lost_percent = 0;
};

// Returns the conditions for `options.seed`. The same options always give the same conditions.
Conditions DrawConditions(const RunOptions& options);

}  // namespace mainstay::sim
