// ReadPacer decides when a ReadIndex round may overlap the rounds in progress.
//
// A read that arrives during a round needs the next one. If rounds ran strictly one at a time, it
// would wait for up to two round trips, which matters on a slow network. If each read started its
// own round, a fast network would lose the large batches that make reads cheap. So a new round may
// start once the newest one has taken a fiftieth of the heartbeat interval (2 ms by default). That
// is a round choice between the two costs. On a fast network, rounds end sooner and never overlap.
// They do not overlap during congestion either, where more rounds would only take bandwidth from
// the entries.
//
// Threads     The class is not thread-safe. It runs on the raft thread.
// Sources     Decision D154.
#pragma once

#include <chrono>
#include <cstdint>
#include <utility>

#include "base/env/clock.h"
#include "raft/core.h"

namespace mainstay::member {

class ReadPacer {
 public:
  ReadPacer(raft::Core& core, std::chrono::nanoseconds heartbeat)
      : core_(core), spacing_(heartbeat / 50) {}

  // The driver calls BeginRound() before it passes input to the core, and EndRound() after it has
  // taken the output. These names refer to the driver's round, and not to a ReadIndex round.
  void BeginRound(MonoTime now, bool congested) {
    slow_ = slow_ && !congested;
    overdue_ = !congested && now >= overlap_at_;
    if (overdue_ && !core_.reads().rounds().empty()) {
      core_.AllowReadOverlap();
      slow_ = true;
    }
  }
  // Notes whether the output has started a ReadIndex round, and when the next one may overlap it.
  void EndRound(MonoTime now) {
    const bool started =
        std::exchange(last_id_, core_.reads().last_id()) != core_.reads().last_id();
    // The previous ReadIndex round has ended within `spacing_`, so the network is fast again.
    if (!overdue_ && (started || core_.reads().rounds().empty())) {
      slow_ = false;
    }
    if (started) {
      overlap_at_ = now + spacing_;
    }
  }
  // Returns when the driver must run to start a round for the reads that are waiting, or kNever. A
  // fast network needs no timer, because a response comes first.
  MonoTime NextWake() const { return slow_ && core_.reads().held() ? overlap_at_ : kNever; }

 private:
  raft::Core& core_;
  const std::chrono::nanoseconds spacing_;
  uint64_t last_id_ = 0;    // The ID of the newest ReadIndex round at the last EndRound().
  MonoTime overlap_at_{0};  // When that round will have taken `spacing_`.
  bool overdue_ = false;    // The driver's current round began after `overlap_at_`.
  bool slow_ = false;       // The latest ReadIndex round took longer than `spacing_`.
};

}  // namespace mainstay::member
