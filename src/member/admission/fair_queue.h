// FairQueue orders the items of several flows so that every flow gets an equal share of the total
// cost. A flow with little to send therefore never waits behind the backlog of another flow.
//
// The order comes from a virtual clock that counts cost instead of time. Each flow's first item is
// due at the current virtual time plus its cost. The item that is due first leaves, and the clock
// advances to that time. A flow that was idle starts from the current virtual time too. It has thus
// saved no credit with which it could later hold up the others.
//
// Invariants  I1 The items of one flow leave in the order in which they arrived.
// Threads     The class is not thread-safe.
// Limits      The queue has no limit of its own.
// Sources     Golestani, "A self-clocked fair queueing scheme for broadband applications" (1994).
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <iterator>
#include <map>
#include <utility>

#include "absl/container/flat_hash_map.h"

namespace mainstay::member {

template <class T>
class FairQueue {
 public:
  // Adds `item` to the end of `flow`.
  void Push(uint64_t flow, uint64_t cost, T item) {
    Flow& items = flows_[flow];
    if (items.empty()) {
      turns_.emplace(clock_ + cost, flow);
    }
    items.push_back({cost, std::move(item)});
  }
  // Returns the item whose turn it is. REQUIRES: !empty().
  const T& front() const { return flows_.at(turns_.begin()->second).front().item; }
  // Removes and returns front(). Takes logarithmic time in the number of flows. REQUIRES: !empty().
  T Pop() {
    auto turn = turns_.extract(turns_.begin());
    clock_ = turn.key();
    Flow& items = flows_.at(turn.mapped());
    T item = std::move(items.front().item);
    items.pop_front();
    if (items.empty()) {
      flows_.erase(turn.mapped());
    } else {
      turn.key() = clock_ + items.front().cost;
      turns_.insert(std::move(turn));
    }
    return item;
  }
  // Removes items from the front of each flow as long as `remove` returns true for them, which
  // drops the items that have waited too long. A flow is not charged for those items, because they
  // were not served.
  template <class Remove>
  void RemoveOldest(Remove remove) {
    for (auto turn = turns_.begin(); turn != turns_.end();) {
      Flow& items = flows_.at(turn->second);
      while (!items.empty() && remove(items.front().item)) {
        items.pop_front();
      }
      if (items.empty()) {
        flows_.erase(turn->second);
        turn = turns_.erase(turn);
      } else {
        ++turn;
      }
    }
  }

  bool empty() const { return turns_.empty(); }
  // Returns the number of items that `flow` has in the queue.
  size_t Backlog(uint64_t flow) const {
    const auto at = flows_.find(flow);
    return at == flows_.end() ? 0 : at->second.size();
  }
  // Returns the oldest item of the flow with the largest backlog, as estimated from the cost of
  // that item. The estimate avoids a visit to every item, and is good enough to name a client in an
  // overload warning. Visits every flow. REQUIRES: !empty().
  const T& OldestOfBusiest() const {
    const auto backlog = [this](const auto& turn) {
      const Flow& items = flows_.at(turn.second);
      return items.size() * items.front().cost;
    };
    return flows_.at(std::ranges::max_element(turns_, {}, backlog)->second).front().item;
  }

 private:
  struct Queued {
    uint64_t cost;
    T item;
  };
  using Flow = std::deque<Queued>;

  absl::flat_hash_map<uint64_t, Flow> flows_;  // No flow is empty.
  // The flows, by the virtual time at which their first item finishes.
  std::multimap<uint64_t, uint64_t> turns_;
  uint64_t clock_ = 0;  // The virtual finish time of the last item that Pop() returned.
};

}  // namespace mainstay::member
