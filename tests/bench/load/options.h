// The command-line options of the load generator. kUsage in options.cc describes each of them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "tests/bench/grpc_client.h"

namespace mainstay::bench {

struct Options {
  std::string host = "127.0.0.1";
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
  int batch = 1;
  uint64_t seed = 0;
  bool noise = false;
  int watchers = 100;
  int watch_streams = 10;
  std::string order;
  std::string prefix = "/registry/bench/";
  bool fill = true;
  // IDs of the server processes to measure. The clients connect to the first one.
  std::vector<int> pids;
  std::string count;  // The perf events to count, separated by commas.
  TlsFiles tls;

  int workers() const { return connections * streams; }
};

// Parses the command line. Returns false if an option is unknown or has an invalid value.
bool Parse(int argc, char** argv, Options* options);
// The help text, which lists all options.
extern const char* const kUsage;

}  // namespace mainstay::bench
