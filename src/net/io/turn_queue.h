// TurnQueue holds the connections that wait for a busy event loop. The loop can take either the one
// with the lowest rank, or the one that has waited longest.
//
// Threads     The class is not thread-safe.
// Limits      The loop adds each connection at most once. All operations take logarithmic time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <utility>

namespace mainstay::net {

class TurnQueue {
 public:
  enum class Order { kLowestRank, kOldest };

  // Adds the connection `id`. Connections of equal `rank` keep their order.
  void Push(uint64_t id, int64_t rank) {
    by_arrival_.emplace_hint(by_arrival_.end(), ++arrivals_, Waiting{id, rank});
    by_rank_.emplace(rank, arrivals_);
  }
  // Removes the first connection in `order`, and returns its ID. REQUIRES: !empty().
  uint64_t Pop(Order order) {
    const auto first = by_arrival_.extract(
        order == Order::kOldest ? by_arrival_.begin() : by_arrival_.find(by_rank_.begin()->second));
    by_rank_.erase({first.mapped().rank, first.key()});
    return first.mapped().id;
  }
  bool empty() const { return by_arrival_.empty(); }
  size_t size() const { return by_arrival_.size(); }

 private:
  struct Waiting {
    uint64_t id;
    int64_t rank;
  };

  uint64_t arrivals_ = 0;
  std::map<uint64_t, Waiting> by_arrival_;
  std::set<std::pair<int64_t, uint64_t>> by_rank_;  // Rank and arrival number.
};

}  // namespace mainstay::net
