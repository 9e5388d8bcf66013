// Caller is the interface between the load generator's main loop and a workload. The main loop
// decides when each request starts and measures its latency. The Caller builds and sends the
// request and reports its completion. Its constructor does any setup that must not be measured.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "tests/bench/load/options.h"

namespace mainstay::bench {

struct Response {
  int status = 0;  // The gRPC status code.
  std::string error;
  uint64_t bytes = 0;
  uint64_t events = 0;
};
using Done = std::function<void(const Response&)>;

class Caller {
 public:
  virtual ~Caller() = default;
  // Starts a request for `worker`, which is in [0, connections * streams). `done` may start the
  // worker's next request.
  virtual void Start(int worker, Done done) = 0;
};

// Returns a Caller for a workload of unary calls, or null if `options.work` is not one.
std::unique_ptr<Caller> MakeUnaryCaller(const Options& options, Client& client);
// Returns a Caller for lease-keepalive, watch-catch-up or paged-list, or null if `options.work` is
// none of them.
std::unique_ptr<Caller> MakeStreamCaller(const Options& options, Client& client);

}  // namespace mainstay::bench
