#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <ctime>
#include <mutex>
#include <thread>
#include <utility>

#include "base/env/executor.h"
#include "base/env/this_thread.h"

namespace mainstay {
namespace {

// A flag that one thread sleeps on: a condition variable would cost two system calls more a
// wake-up.
class Flag {
 public:
  // True if it was not raised before.
  bool Raise() { return up_.exchange(1) == 0; }
  void Lower() { up_.store(0); }
  bool is_up() const { return up_.load() != 0; }
  // Until the flag is up; may return early.
  void Wait(std::chrono::nanoseconds at_most) {
    if (at_most > std::chrono::nanoseconds::zero()) {
      const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(at_most);
      const timespec timeout{seconds.count(), (at_most - seconds).count()};
      ::syscall(SYS_futex, &up_, FUTEX_WAIT_PRIVATE, 0, &timeout);
    }
  }
  void WakeSleeper() { ::syscall(SYS_futex, &up_, FUTEX_WAKE_PRIVATE, 1); }

 private:
  std::atomic<uint32_t> up_{0};
  static_assert(sizeof(up_) == 4 && std::atomic<uint32_t>::is_always_lock_free);
};

// Runs a task on its own thread, or inline while that thread sleeps.
//
// No wake-up is lost: the waker raises `work_` and then reads `sleeps_`, while the thread sets
// `sleeps_` and then reads `work_`.
class Runner : public InlineTask, public std::enable_shared_from_this<Runner> {
 public:
  Runner(Task& task, Clock& clock) : task_(&task), clock_(clock) {}

  void Wake();
  // The thread's life.
  void Run();
  void Stop() {
    stop_.store(true);
    work_.Raise();
    work_.WakeSleeper();
  }
  // Called after the thread has ended. The task is not used from here on.
  void Forget() {
    std::lock_guard running(running_);
    task_ = nullptr;
  }
  void RunInline() override;
  void RunOnOwnThread() override;

 private:
  void Sleep(MonoTime until);

  std::mutex running_;  // held around every call of the task but cost()
  Task* task_;          // changed under running_
  Clock& clock_;
  std::atomic<bool> stop_{false};
  std::atomic<bool> sleeps_{false};
  std::atomic<MonoTime> sleeps_until_{kNever};
  Flag work_;  // RunOnce() is to be called
};

void Runner::Wake() {
  // The caller guarantees that the task exists. The flag is not raised, so that other threads can
  // still wake the task until the InlineRunner ends.
  if (!sleeps_.load() || !InlineRunner::Offer(shared_from_this(), task_->cost())) {
    RunOnOwnThread();
  }
}

void Runner::RunOnOwnThread() {
  if (work_.Raise() && sleeps_.load()) {
    work_.WakeSleeper();
  }
}

void Runner::RunInline() {
  {
    const std::unique_lock running(running_, std::try_to_lock);
    if (running.owns_lock() && task_ == nullptr) {
      return;
    }
    if (running.owns_lock() && sleeps_.load() && task_->cost() != Cost::kUnbounded) {
      const bool again = task_->RunOnce() && task_->HasMore();
      if (again ? InlineRunner::Offer(shared_from_this(), task_->cost())
                : task_->NextWake() >= sleeps_until_.load()) {
        return;
      }
    }
  }
  RunOnOwnThread();
}

void Runner::Run() {
  while (!stop_.load()) {
    bool again;
    MonoTime next{0};
    {
      const InlineRunner inline_runner;
      std::lock_guard running(running_);
      work_.Lower();
      again = task_->RunOnce() && task_->HasMore();
      next = task_->NextWake();
    }
    if (!again) {
      Sleep(next);
    }
  }
}

void Runner::Sleep(MonoTime until) {
  sleeps_until_.store(until);
  sleeps_.store(true);
  if (!stop_.load() && !work_.is_up()) {
    work_.Wait(until == kNever ? kNever : until - clock_.Now());
  }
  sleeps_.store(false);
}

class ThreadTask : public TaskHandle {
 public:
  ThreadTask(std::string name, Task& task, Clock& clock)
      : runner_(std::make_shared<Runner>(task, clock)),
        thread_([runner = runner_, name = std::move(name)] {
          NameThisThread(name);
          UseShortTimeSlice();
          runner->Run();
        }) {}
  ~ThreadTask() override {
    runner_->Stop();
    thread_.join();
    runner_->Forget();
  }
  void Wake() override { runner_->Wake(); }

 private:
  const std::shared_ptr<Runner> runner_;
  std::thread thread_;
};

class ThreadExecutor : public Executor {
 public:
  explicit ThreadExecutor(Clock& clock) : clock_(clock) {}
  std::unique_ptr<TaskHandle> Start(std::string name, Task& task) override {
    return std::make_unique<ThreadTask>(std::move(name), task, clock_);
  }

 private:
  Clock& clock_;
};

}  // namespace

std::unique_ptr<Executor> NewThreadExecutor(Clock& clock) {
  return std::make_unique<ThreadExecutor>(clock);
}

}  // namespace mainstay
