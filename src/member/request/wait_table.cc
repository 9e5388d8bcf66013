#include "member/request/wait_table.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"

namespace mainstay::member {

void WaitTable::Add(Waiter waiter) {
  const uint64_t id = waiter.id;
  // Most requests have the same timeout, so the newest one usually has the latest deadline.
  deadlines_.emplace_hint(deadlines_.end(), waiter.deadline, id);
  MS_CHECK(by_id_.try_emplace(id, std::move(waiter)).second);
}

std::optional<Waiter> WaitTable::Take(uint64_t id) {
  const auto it = by_id_.find(id);
  if (it == by_id_.end()) {
    return std::nullopt;
  }
  Waiter waiter = std::move(it->second);
  by_id_.erase(it);
  deadlines_.erase({waiter.deadline, id});
  return waiter;
}

void WaitTable::TakeExpired(MonoTime now, std::vector<Waiter>* out) {
  while (next_deadline() <= now) {
    out->push_back(*Take(deadlines_.begin()->second));
  }
}

void WaitTable::TakeProposedBefore(MonoTime time, std::vector<Waiter>* out) {
  std::vector<uint64_t> ids;
  for (const auto& [id, waiter] : by_id_) {
    // A request may have waited in a queue, or been proposed again. Its last proposal counts, so
    // that a leader change does not fail a request that went to the new leader.
    if (std::max(waiter.started, waiter.appended) < time) {
      ids.push_back(id);
    }
  }
  // The hash map's order differs between runs. Sort the IDs to keep the order of replies
  // deterministic.
  std::sort(ids.begin(), ids.end());
  for (const uint64_t id : ids) {
    out->push_back(*Take(id));
  }
}

}  // namespace mainstay::member
