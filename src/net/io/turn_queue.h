// TurnQueue holds the connections that wait for a busy event loop. The loop can take either the one
// that has recently used it least, or the one that has waited longest.
//
// Threads     The class is not thread-safe.
// Limits      The loop adds each connection at most once. All operations take logarithmic time.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <utility>

namespace mainstay::net {

class TurnQueue {
 public:
  enum class Order { kLeastUsed, kOldest };

  // Adds the connection `id`, which has recently kept the loop busy for `used`.
  void Push(uint64_t id, std::chrono::nanoseconds used) {
    by_arrival_.emplace_hint(by_arrival_.end(), ++arrivals_, Waiting{id, used});
    by_use_.emplace(used, arrivals_);
  }
  // Removes the first connection in `order`, and returns its ID. REQUIRES: !empty().
  uint64_t Pop(Order order) {
    const auto first = by_arrival_.extract(
        order == Order::kOldest ? by_arrival_.begin() : by_arrival_.find(by_use_.begin()->second));
    by_use_.erase({first.mapped().used, first.key()});
    return first.mapped().id;
  }
  bool empty() const { return by_arrival_.empty(); }
  size_t size() const { return by_arrival_.size(); }

 private:
  struct Waiting {
    uint64_t id;
    std::chrono::nanoseconds used;
  };

  uint64_t arrivals_ = 0;
  std::map<uint64_t, Waiting> by_arrival_;
  std::set<std::pair<std::chrono::nanoseconds, uint64_t>> by_use_;  // Use and arrival number.
};

}  // namespace mainstay::net
