// Watchers creates the watches of the load generator's watch workload and counts their events.
#pragma once

#include "tests/bench/load/options.h"

namespace mainstay::bench {

class Watchers {
 public:
  // The watch streams use their own connections of `client`, starting at index
  // `options.connections`. The lower indexes carry the other requests.
  Watchers(const Options& options, Client& client) : o_(options), client_(client) {}
  // Creates all watches and waits for the server to confirm them. Exits the process if that takes
  // more than a minute.
  void Open();
  // Waits up to 30 seconds for the events of `puts` puts. Returns the number of missing events.
  uint64_t Await(uint64_t puts);
  uint64_t events() const { return events_; }

 private:
  void OnMessage(std::string_view message);

  const Options o_;
  Client& client_;
  int created_ = 0;
  uint64_t events_ = 0;
};

}  // namespace mainstay::bench
