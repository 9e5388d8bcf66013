// The command-line options of the load generator. kUsage in load.cc describes each of them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "tests/bench/grpc_client.h"

namespace mainstay::bench {

struct Options {
  int port = 2379;
  std::string work = "put";
  int connections = 10;
  int streams = 100;
  double seconds = 5;
  bool drain = true;
  double rate = 0;
  int64_t value_bytes = 256;
  int64_t keys = 10000;
  int64_t limit = 0;
  uint64_t seed = 0;
  bool noise = false;
  int watchers = 100;
  int watch_streams = 10;
  std::string order = "random";
  std::string prefix = "/registry/bench/";
  // IDs of the server processes to measure. The clients connect to the first one.
  std::vector<int> pids;
  TlsFiles tls;

  int workers() const { return connections * streams; }
};

}  // namespace mainstay::bench
