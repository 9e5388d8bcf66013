// Watchers: those that see what the run writes (work=watch).
#pragma once

#include <vector>

#include "tests/bench/latency.h"
#include "tests/bench/load/options.h"

namespace mainstay::bench {

class Watchers {
 public:
  // Their connections follow the first `options.connections` of `client`.
  Watchers(const Options& options, Client& client) : o_(options), client_(client) {}
  // Returns when the server has confirmed all of them; ends the program if it does not within a
  // minute.
  void Open();
  // Waits for the events of `puts` puts, at most half a minute; returns how many are missing.
  uint64_t Await(uint64_t puts);
  uint64_t events() const { return events_; }
  const LatencyHistogram& event_latency() const { return event_latency_; }

 private:
  void OnMessage(std::string_view message);
  void TimeEvent(std::string_view event);

  const Options o_;
  Client& client_;
  int created_ = 0;
  uint64_t events_ = 0;
  LatencyHistogram event_latency_;
};

}  // namespace mainstay::bench
