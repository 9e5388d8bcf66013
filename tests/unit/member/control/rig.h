// Readings for the tests of member/control.
#pragma once

#include <chrono>

#include "member/control/readings.h"

namespace mainstay::member {

using namespace std::chrono_literals;

// Returns the readings of member 1, which has long led the followers 2 and 3 without any trouble.
inline Readings CalmLeader() {
  Readings readings{.heartbeat = 100ms,
                    .election_timeout = 1s,
                    .lasting_stall = 2500ms,
                    .request_timeout = 7s,
                    .disk_unit = 1'000'000,
                    .term = Term(2),
                    .leader = MemberId(1),
                    .seen_leader = true,
                    .led_for = 1min,
                    .commit = Index(10)};
  const Fitness fit{
      .clean_quorum = true, .quorum_without_leader = true, .dials_all = true, .round_trip = 1ms};
  for (const uint64_t id : {2U, 3U}) {
    readings.peers.push_back({.id = MemberId(id),
                              .active_since = 0s,
                              .path = {.round_trip = 1ms, .dialed = true},
                              .latest = {.report = Report{fit}, .recent = true},
                              .recently_active = true,
                              .match = readings.commit,
                              .silence = 0s});
  }
  return readings;
}

}  // namespace mainstay::member
