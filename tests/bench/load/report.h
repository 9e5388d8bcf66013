// The results of a load generator run and their JSON report.
#pragma once

#include "tests/bench/latency.h"
#include "tests/bench/load/caller.h"
#include "tests/bench/load/server_use.h"

namespace mainstay::bench {

// The measurements that the clients collect during a run.
struct Tally {
  LatencyHistogram all;
  LatencyHistogram gaps;  // The times between two successful responses.
  // The time from a put to its watch event. It is measured only with --noise=1, which puts a
  // timestamp into each value.
  LatencyHistogram of_events;
  uint64_t bytes = 0;
  uint64_t events = 0;
  uint64_t missing_events = 0;
  uint64_t failed = 0;
  double seconds = 0;
  double own_cpu_us = 0;  // The CPU time of the load generator itself.
};

// Prints the client measurements and the server's resource usage as one JSON object.
void PrintReport(const Options& options, const Tally& tally, const ServerUse& use);

}  // namespace mainstay::bench
