// Deadlines is a timer queue for leases. It groups timers into slots of 100 ms, like a timer wheel
// without a maximum delay.
//
// Renewing a lease does not update its timer. The timer fires at the old time, and the Lessor then
// adds it again with the new deadline.
//
// Threads     Deadlines is not thread-safe. The Lessor's mutex protects it.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <vector>

#include "absl/container/btree_map.h"

#include "base/common/types.h"

namespace mainstay::lease {

class Deadlines {
 public:
  using Time = std::chrono::nanoseconds;
  static constexpr Time kSlot = std::chrono::milliseconds(100);

  struct Entry {
    LeaseId id;
    // A copy of Lease::serial. A lease ID can be reused after a revocation, so the serial number
    // identifies which lease the timer belongs to.
    uint64_t serial = 0;
  };

  // Adds a timer with the due time `at`. The due time is rounded up to a multiple of kSlot.
  void Add(Entry entry, Time at);
  // Removes and returns one of the timers with the earliest due time. Returns nullopt if no timer
  // is due at `now`.
  std::optional<Entry> PopDue(Time now);
  void Clear() { slots_.clear(); }
  bool empty() const { return slots_.empty(); }

 private:
  // The timers, grouped by due time. The map key is the due time in units of kSlot.
  absl::btree_map<int64_t, std::vector<Entry>> slots_;
};

}  // namespace mainstay::lease
