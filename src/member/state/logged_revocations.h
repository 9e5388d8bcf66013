// LoggedRevocations tells whether the leader's Raft log may hold a revocation of a lease that the
// leader has not applied yet. Let the follower B apply a revocation before the leader A does, and
// tell its client that the lease is gone. If A then renewed that lease from its memory, the lease
// would seem to come back. So A catches up before it answers for such a lease.
//
// Threads     Add() runs on the raft thread. Any thread may call AnyAfter(), which takes no lock.
// Limits      The leases share a fixed number of slots, so AnyAfter() can report the revocation of
//             another lease. That costs a renewal only a wait. It never misses a revocation.
#pragma once

#include <array>
#include <atomic>

#include "base/common/types.h"

namespace mainstay::member {

class LoggedRevocations {
 public:
  // Records that the entry at `index` revokes `lease`.
  void Add(LeaseId lease, Index index) { newest_[SlotOf(lease)] = index; }
  // Returns true if an entry after `applied` may revoke `lease`.
  bool AnyAfter(LeaseId lease, Index applied) const {
    return newest_[SlotOf(lease)].load() > applied;
  }

 private:
  // More slots would mean fewer needless waits, for 8 bytes each. A prime number spreads the IDs
  // that clients choose.
  static constexpr size_t kSlots = 4093;
  static size_t SlotOf(LeaseId lease) { return static_cast<uint64_t>(lease.value()) % kSlots; }

  std::array<std::atomic<Index>, kSlots> newest_{};
};

}  // namespace mainstay::member
