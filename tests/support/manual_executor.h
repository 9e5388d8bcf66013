// Single-threaded replacements for Clock, Executor and WorkPool. With them, a test decides when
// time passes and in which order tasks run.
#pragma once

#include <algorithm>
#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "base/env/clock.h"
#include "base/env/executor.h"

namespace mainstay::testing {

// A clock that moves only when the test calls Advance().
class FakeClock : public Clock {
 public:
  MonoTime Now() const override { return now_; }
  WallTime WallNow() const override { return wall_; }
  void Advance(std::chrono::nanoseconds by) {
    now_ += by;
    wall_ += by;
  }

 private:
  MonoTime now_ = std::chrono::seconds(1000);
  WallTime wall_ = std::chrono::seconds(1700000000);
};

// An executor that runs tasks on the test's thread, and only when the test asks it to.
class ManualExecutor : public Executor {
 public:
  std::unique_ptr<TaskHandle> Start(std::string name, Task& task) override {
    auto handle = std::make_unique<Handle>(*this, name);
    tasks_.push_back({std::move(name), &task, handle.get()});
    return handle;
  }

  // Calls RunOnce() on the task named `name`, and returns true if the task did any work. REQUIRES:
  // the task has been started.
  bool Step(const std::string& name) { return Run(Find(name).handle); }
  // Returns true if a task named `name` has been started and not yet stopped.
  bool Has(const std::string& name) const {
    return std::any_of(tasks_.begin(), tasks_.end(),
                       [&](const Entry& e) { return e.name == name; });
  }
  // Runs all tasks in rounds until none has work left, without advancing the clock. Aborts the test
  // if that takes more than `steps_max` rounds.
  void RunUntilIdle(int steps_max = 100000) {
    for (int i = 0; i < steps_max; ++i) {
      if (!RunRound()) {
        return;
      }
    }
    MS_CHECK_MSG(false, "the tasks never became idle");
  }
  // Runs every task once, and returns true if any task did work.
  bool RunRound() {
    bool any = false;
    // The loop uses an index because a running task may start or stop other tasks.
    for (size_t t = 0; t < tasks_.size(); ++t) {
      any = (tasks_[t].name != hung_ && Run(tasks_[t].handle)) || any;
    }
    return any;
  }
  // Makes RunRound() skip the task named `name`, as if the task were blocked on a hung disk.
  // Hang("") lets the task run again.
  void Hang(std::string name) { hung_ = std::move(name); }
  // Returns the earliest time at which a timer of any task expires.
  MonoTime NextWake() const {
    MonoTime next = kNever;
    for (const Entry& e : tasks_) {
      next = std::min(next, e.task->NextWake());
    }
    return next;
  }
  // Advances `clock` by `span`, and runs the tasks at each time at which one of their timers
  // expires.
  void RunFor(FakeClock& clock, std::chrono::nanoseconds span) {
    const MonoTime end = clock.Now() + span;
    RunUntilIdle();
    while (clock.Now() < end) {
      const MonoTime next = NextWake();
      if (next > end) {
        break;
      }
      if (next > clock.Now()) {
        clock.Advance(next - clock.Now());
      }
      RunUntilIdle();
      if (NextWake() <= clock.Now()) {
        // A task wants to run now but does no work. Advance the clock to avoid an endless loop.
        clock.Advance(std::chrono::milliseconds(1));
      }
    }
    if (end > clock.Now()) {
      clock.Advance(end - clock.Now());
    }
    RunUntilIdle();
  }

 private:
  class Handle : public TaskHandle {
   public:
    Handle(ManualExecutor& owner, std::string name) : owner_(owner), name_(std::move(name)) {}
    ~Handle() override {
      std::erase_if(owner_.tasks_, [&](const Entry& e) { return e.handle == this; });
    }
    void Wake() override { woken = true; }

    bool woken = false;  // True if Wake() was called since the task last ran.

   private:
    ManualExecutor& owner_;
    const std::string name_;
  };
  struct Entry {
    std::string name;
    Task* task;
    Handle* handle;
  };
  // Runs a task once, and returns true if it did any work. If the task then reports that it is
  // idle, runs it again to verify that no work is left. A real thread would go to sleep at that
  // point and leave such work undone.
  bool Run(Handle* handle) {
    Entry* entry = Find(handle);
    handle->woken = false;
    const bool any = entry->task->RunOnce();
    entry = Find(handle);  // The task may have started or stopped other tasks.
    if (any && entry != nullptr && !entry->task->HasMore() && !handle->woken) {
      MS_CHECK_MSG(!entry->task->RunOnce(),
                   entry->name + " had work left although HasMore() was false");
    }
    return any;
  }
  Entry* Find(Handle* handle) {
    const auto it = std::find_if(tasks_.begin(), tasks_.end(),
                                 [&](const Entry& e) { return e.handle == handle; });
    return it != tasks_.end() ? &*it : nullptr;
  }
  Entry& Find(const std::string& name) {
    const auto it =
        std::find_if(tasks_.begin(), tasks_.end(), [&](const Entry& e) { return e.name == name; });
    MS_CHECK_MSG(it != tasks_.end(), name);
    return *it;
  }

  std::vector<Entry> tasks_;
  std::string hung_;
};

// A work pool that queues its jobs until the test calls Run().
class ManualPool : public WorkPool {
 public:
  bool TrySubmit(absl::AnyInvocable<void()> work) override {
    work_.push_back(std::move(work));
    return true;
  }
  // Runs jobs on the calling thread until the queue is empty. Returns true if any job ran.
  bool Run() {
    const bool any = !work_.empty();
    while (!work_.empty()) {
      absl::AnyInvocable<void()> work = std::move(work_.front());
      work_.pop_front();
      work();
    }
    return any;
  }

 private:
  std::deque<absl::AnyInvocable<void()>> work_;
};

}  // namespace mainstay::testing
