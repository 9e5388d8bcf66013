// Lets a test see whether a task has been woken, which no return value shows.
#pragma once

#include <utility>

#include "member/state/shared_state.h"

namespace mainstay::testing {

// Takes the place of the task that `waker` wakes.
class Wakeups : public TaskHandle {
 public:
  explicit Wakeups(member::Waker& waker) : waker_(waker) { waker_.Open(*this); }
  ~Wakeups() override { waker_.Close(); }
  // Returns true if the task has been woken since the last call.
  bool Take() { return std::exchange(woken_, false); }

 private:
  void Wake() override { woken_ = true; }

  member::Waker& waker_;
  bool woken_ = false;
};

}  // namespace mainstay::testing
