// Tally: what the clients saw. PrintReport: one JSON object of it and of what the server spent.
#pragma once

#include <array>

#include "tests/bench/latency.h"
#include "tests/bench/load/caller.h"
#include "tests/bench/load/server_use.h"

namespace mainstay::bench {

struct Tally {
  LatencyHistogram all;
  std::array<LatencyHistogram, kKinds> of_kind;
  LatencyHistogram of_events;  // from the put to the watcher, with `noise`
  uint64_t bytes = 0;
  uint64_t events = 0;
  uint64_t missing_events = 0;
  uint64_t failed = 0;
  double seconds = 0;
  double own_cpu_us = 0;  // of the load generator
};

void PrintReport(const Options& options, const Tally& tally, const ServerUse& use);

}  // namespace mainstay::bench
