// Adapts a function to the interface Task, for the background tasks of the backups.
#pragma once

#include <functional>
#include <utility>

#include "base/env/executor.h"

namespace mainstay::backup {

// A task that calls a function when it is woken, and at the time that the last call has returned.
class TimedTask : public Task {
 public:
  explicit TimedTask(std::function<MonoTime()> run) : run_(std::move(run)) {}
  bool RunOnce() override {
    next_ = run_();
    return false;
  }
  MonoTime NextWake() const override { return next_; }

 private:
  const std::function<MonoTime()> run_;
  MonoTime next_ = kNever;
};

}  // namespace mainstay::backup
