// ProbeTable holds the latest measurements of each peer's Prober, so that other threads can read them.
//
// Threads     All methods are thread-safe.
#pragma once

#include <chrono>
#include <map>

#include "base/common/mutex.h"
#include "base/common/types.h"

namespace mainstay::transport {

struct ProbeResult {
  // The shortest round-trip time among the recent probes. A single probe can include the time to
  // connect, or to wait for a peer that is starting.
  std::chrono::nanoseconds round_trip{};
  // How far the peer's wall clock is ahead of this member's. It is negative if that clock is behind.
  std::chrono::nanoseconds clock_ahead{};
  // The largest possible error of `clock_ahead`, which is half of the last probe's round-trip time.
  std::chrono::nanoseconds clock_error{};
  int probes = 0;  // The number of probes behind `round_trip`.
};

class ProbeTable {
 public:
  // Records the result of a successful probe.
  void Set(MemberId peer, ProbeResult result) {
    MutexLock lock(mu_);
    results_[peer] = result;
  }
  // Forgets a peer whose last probe failed, or that has left the cluster.
  void Erase(MemberId peer) {
    MutexLock lock(mu_);
    results_.erase(peer);
  }
  // Returns the results of all peers whose last probe succeeded.
  std::map<MemberId, ProbeResult> results() const {
    MutexLock lock(mu_);
    return results_;
  }

 private:
  mutable Mutex mu_;
  std::map<MemberId, ProbeResult> results_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::transport
