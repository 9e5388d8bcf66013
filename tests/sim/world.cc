#include "tests/sim/world.h"

#include <algorithm>
#include <utility>

namespace mainstay::sim {

void World::At(MonoTime when, absl::AnyInvocable<void()> what) {
  uint32_t slot = static_cast<uint32_t>(slots_.size());
  if (free_slots_.empty()) {
    slots_.push_back(std::move(what));
  } else {
    slot = free_slots_.back();
    free_slots_.pop_back();
    slots_[slot] = std::move(what);
  }
  const Event event{std::max(when, now_), next_number_++, slot};
  (event.at < near_end_ ? near_ : far_).Push(event);
}

bool World::NextBy(MonoTime end) {
  if (near_.empty()) {
    if (far_.empty() || far_.top().at > end) {
      return false;
    }
    near_end_ = far_.top().at + kNear;
    while (!far_.empty() && far_.top().at < near_end_) {
      near_.Push(far_.Pop());
    }
  }
  return near_.top().at <= end;
}

void World::RunUntil(MonoTime end) {
  while (!failed() && NextBy(end)) {
    const Event event = near_.Pop();
    now_ = event.at;
    AddToTrace(static_cast<uint64_t>(now_.count()) ^ event.number);
    absl::AnyInvocable<void()> what = std::exchange(slots_[event.slot], nullptr);
    free_slots_.push_back(event.slot);
    in_event_ = true;
    what();
    in_event_ = false;
  }
  if (!failed()) {
    now_ = std::max(now_, end);
  }
}

void World::Violation(std::string what) {
  // Replace control characters, because the message may contain binary keys.
  std::replace_if(what.begin(), what.end(), [](char c) { return c >= 0 && c < ' '; }, '?');
  violations_.push_back(std::move(what));
}

}  // namespace mainstay::sim
