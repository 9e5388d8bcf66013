#include "member/request/wait_table.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"

namespace mainstay::member {

void WaitTable::Add(Waiter waiter) {
  const Due due{waiter.deadline, waiter.id};
  MS_CHECK(by_id_.try_emplace(due.id, std::move(waiter)).second);
  if (due.deadline == kNever) {
    return;
  }
  if (in_order_.empty() || in_order_.back().deadline <= due.deadline) {
    in_order_.push_back(due);
  } else {
    out_of_order_.push(due);
  }
}

std::optional<Waiter> WaitTable::Take(uint64_t id) {
  const auto it = by_id_.find(id);
  if (it == by_id_.end()) {
    return std::nullopt;
  }
  Waiter waiter = std::move(it->second);
  by_id_.erase(it);
  DropSettledHeads();
  return waiter;
}

bool WaitTable::IsCurrent(const Due& due) const {
  const auto it = by_id_.find(due.id);
  return it != by_id_.end() && it->second.deadline == due.deadline;
}

void WaitTable::DropSettledHeads() {
  while (!in_order_.empty() && !IsCurrent(in_order_.front())) {
    in_order_.pop_front();
  }
  while (!out_of_order_.empty() && !IsCurrent(out_of_order_.top())) {
    out_of_order_.pop();
  }
}

MonoTime WaitTable::next_deadline() {
  const MonoTime a = in_order_.empty() ? kNever : in_order_.front().deadline;
  const MonoTime b = out_of_order_.empty() ? kNever : out_of_order_.top().deadline;
  return std::min(a, b);
}

void WaitTable::TakeExpired(MonoTime now, std::vector<Waiter>* out) {
  while (next_deadline() <= now) {
    const bool from_order = !in_order_.empty() && in_order_.front().deadline == next_deadline();
    const uint64_t id = from_order ? in_order_.front().id : out_of_order_.top().id;
    // Take() removes the waiter and also pops its deadline from the front of the queue. The next
    // iteration therefore sees the next deadline.
    if (std::optional<Waiter> waiter = Take(id)) {
      out->push_back(*std::move(waiter));
    } else {
      DropSettledHeads();
    }
  }
}

void WaitTable::TakeProposedBefore(MonoTime time, std::vector<Waiter>* out) {
  std::vector<uint64_t> ids;
  for (const auto& [id, waiter] : by_id_) {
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
