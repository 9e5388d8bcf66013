// The tables in which the "peer" event loop stores what it knows about each peer, so that other
// threads can read it.
//
// Threads     All methods are thread-safe.
#pragma once

#include <chrono>
#include <map>
#include <optional>

#include "base/common/mutex.h"
#include "base/common/types.h"

namespace mainstay::transport {

// A probe is the periodic GET /raft/probing of etcd's rafthttp (see prober.h). Its results serve
// metrics and diagnostics.
struct ProbeResult {
  // The shortest round-trip time among the recent probes. A single probe can include the time to
  // connect, or to wait for a peer that is starting.
  std::chrono::nanoseconds round_trip{};
  // How far the peer's wall clock is ahead of this member's. It is negative if that clock is
  // behind.
  std::chrono::nanoseconds clock_ahead{};
  // The largest possible error of `clock_ahead`, which is half of the last probe's round-trip time.
  std::chrono::nanoseconds clock_error{};
  int probes = 0;  // The number of probes behind `round_trip`.
};

template <class T>
class PeerTable {
 public:
  // Adds or replaces the result for `peer`.
  void Set(MemberId peer, T result) {
    MutexLock lock(mu_);
    results_[peer] = result;
  }
  // Forgets the result for `peer`.
  void Erase(MemberId peer) {
    MutexLock lock(mu_);
    results_.erase(peer);
  }
  // Returns the result for `peer`, or nullopt if there is none.
  std::optional<T> Get(MemberId peer) const {
    MutexLock lock(mu_);
    const auto found = results_.find(peer);
    return found != results_.end() ? std::optional(found->second) : std::nullopt;
  }
  // Returns the results of all peers.
  std::map<MemberId, T> results() const {
    MutexLock lock(mu_);
    return results_;
  }

 private:
  mutable Mutex mu_;
  std::map<MemberId, T> results_ ABSL_GUARDED_BY(mu_);
};

// The latest measurements of each member whose last probe succeeded. A failed probe erases the
// entry, so that an unreachable peer does not keep showing a good measurement.
using ProbeTable = PeerTable<ProbeResult>;

}  // namespace mainstay::transport
