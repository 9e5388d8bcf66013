// ConnectionShedder closes the newest established connections of one event loop when the process
// has nearly run out of memory.
//
// Role        The memory budgets add up to more than the whole, and each connection has some
//             allowances beyond them. A client that opens all connections and then loads them could
//             therefore get the process killed. The shedder is the last resort against that, so it
//             goes by the real memory of the process and not by any budget.
// Invariants  I1 The oldest connections are never closed. The memory may be in use for a harmless
//                reason on all members at once, and API servers and peers must then stay connected.
//             I2 There is always room for some new connections, such as health checks and the
//                operator's. Closing begins only when that room is used up, and frees it again.
// Threads     It is used on the loop's thread.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "base/common/log.h"
#include "base/common/time_types.h"
#include "net/server/overhead_budget.h"

namespace mainstay::net {

class ConnectionShedder {
 public:
  // Keeps at least `spared` connections. If `memory_is_exhausted` is null, it keeps all. `port` names
  // the server in log lines.
  ConnectionShedder(std::function<bool()> memory_is_exhausted, size_t spared, std::string port)
      : memory_is_exhausted_(std::move(memory_is_exhausted)),
        spared_(spared),
        port_(std::move(port)) {}

  // Registers a connection under its number from OverheadBudget::NextNumber(). Its Close() must call
  // Remove().
  void Add(uint64_t number, OverheadBudget::Holder& connection) { open_[number] = &connection; }
  void Remove(uint64_t number) { open_.erase(number); }

  // Closes connections if the memory is exhausted. Call it after work that may have taken memory.
  void Check(MonoTime now) {
    if (!memory_is_exhausted_ || now < next_check_) {
      return;
    }
    next_check_ = now + kCheckPeriod;
    // Ask even with few connections, because the callback also makes the allocator return memory.
    const size_t room = (spared_ + 3) / 4;
    if (!memory_is_exhausted_() || open_.size() <= spared_ + room) {
      return;
    }
    MS_LOG(kWarn, "closing the newest connections, because the memory is nearly exhausted")
        .Str("endpoint", port_)
        .Unsigned("closed", open_.size() - spared_)
        .Str("advice", "look for hostile clients, or give the member more memory");
    // Freed memory shows only after a delay, so closing one at a time would end in the same result.
    while (open_.size() > spared_) {
      open_.rbegin()->second->Close();
    }
  }

 private:
  // Each check reads a file in /proc.
  static constexpr std::chrono::milliseconds kCheckPeriod{5};

  const std::function<bool()> memory_is_exhausted_;
  const size_t spared_;
  const std::string port_;
  std::map<uint64_t, OverheadBudget::Holder*> open_;
  MonoTime next_check_{};
};

}  // namespace mainstay::net
