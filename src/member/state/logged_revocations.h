// LoggedRevocations tells whether the leader's Raft log may hold a revocation of a lease that the
// leader has not applied yet. A follower may already have acknowledged such a revocation.
//
// Threads     Add() runs on the raft thread. Any thread may call AnyAfter(), which takes no lock.
// Limits      The leases share a fixed number of slots, so AnyAfter() can report the revocation of
//             another lease. It never misses one.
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
  static constexpr size_t kSlots = 4093;  // A prime number spreads the IDs that clients choose.
  static size_t SlotOf(LeaseId lease) { return static_cast<uint64_t>(lease.value()) % kSlots; }

  std::array<std::atomic<Index>, kSlots> newest_{};
};

}  // namespace mainstay::member
