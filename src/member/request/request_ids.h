// Generates request IDs, and lease IDs for grants that do not specify one. An ID has three parts,
// from the highest bit to the lowest:
//   16 bits  the low bits of the member ID
//   40 bits  the wall-clock time at startup, in milliseconds
//    8 bits  a counter, which carries into the time bits when it overflows
// A member matches committed entries to its waiting requests by ID, so a collision would give a
// request the result of another one. The first part separates the members, and etcd uses the same
// layout, so that also works in a mixed cluster. The time keeps a restarted member from reusing the
// ID of an entry that is still in the log, unless it has averaged over 256 IDs per millisecond.
//
// Threads     All methods are thread-safe.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>

#include "base/common/types.h"
#include "base/env/clock.h"

namespace mainstay::member {

class RequestIds {
 public:
  RequestIds(MemberId member, WallTime now)
      : prefix_(member.value() << 48),
        suffix_((static_cast<uint64_t>(
                     std::chrono::duration_cast<std::chrono::milliseconds>(now).count()) &
                 ((uint64_t{1} << 40) - 1))
                << 8) {}
  // Returns a new request ID.
  uint64_t Next() {
    const uint64_t suffix = suffix_.fetch_add(1, std::memory_order_relaxed) + 1;
    return prefix_ | (suffix & ((uint64_t{1} << 48) - 1));
  }
  // Returns a new lease ID, which is always greater than 0, as in etcd. The ID 0 means "no lease".
  LeaseId NextLease() {
    while (true) {
      const auto id = static_cast<int64_t>(Next() & ((uint64_t{1} << 63) - 1));
      if (id != 0) {
        return LeaseId(id);
      }
    }
  }

 private:
  const uint64_t prefix_;
  std::atomic<uint64_t> suffix_;
};

}  // namespace mainstay::member
