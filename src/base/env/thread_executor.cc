#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <ctime>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "base/env/background_task.h"
#include "base/env/executor.h"
#include "base/env/this_thread.h"

namespace mainstay {
namespace {

// A futex-based flag that one thread can wait on. A condition variable would need two more system
// calls per wake-up.
class Flag {
 public:
  // Raises the flag. Returns true if it was not already raised.
  bool Raise() { return up_.exchange(1) == 0; }
  void Lower() { up_.store(0); }
  bool is_up() const { return up_.load() != 0; }
  // Blocks until the flag is raised or `at_most` has passed. May also return spuriously.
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

// Runs one Task, normally on the task's own thread. If that thread is asleep, the caller of Wake()
// may run the task itself, which is faster than waking the thread.
//
// The task's thread cannot miss a wake-up. A thread that submits work sets `work_` and then reads
// `sleeps_`. Before sleeping, the task's thread sets `sleeps_` and then reads `work_`. So either
// the submitter sees `sleeps_` and wakes the task's thread, or the task's thread sees `work_` and
// stays awake.
class Runner : public InlineTask, public std::enable_shared_from_this<Runner> {
 public:
  Runner(Task& task, const Clock& clock) : task_(&task), clock_(clock) {}

  void Wake();
  // The main loop of the task's thread. Returns after Stop(). If `runs_others` is true, the
  // thread may also run the tasks that its own task wakes, after RunOnce() has returned.
  void Run(bool runs_others);
  void Stop() {
    stop_.store(true);
    work_.Raise();
    work_.WakeSleeper();
  }
  // Clears `task_`, so that the Task can be destroyed safely. Another thread may still have this
  // Runner queued in its InlineRunner. That thread's RunInline() call then does nothing.
  // REQUIRES: the task's own thread has exited.
  void Forget() {
    std::lock_guard running(running_);
    task_ = nullptr;
  }
  void RunInline() override;
  void RunOnOwnThread() override;

 private:
  // Queues the task to run inline on the calling thread. Returns false if that is not possible.
  bool Offer() { return task_->MayRunInline() && InlineRunner::Offer(shared_from_this()); }
  void Sleep(MonoTime until);

  std::mutex running_;  // Held while any method of `task_` runs, except MayRunInline().
  Task* task_;          // Only changed while `running_` is held.
  const Clock& clock_;
  std::atomic<bool> stop_{false};
  std::atomic<bool> sleeps_{false};
  std::atomic<MonoTime> sleeps_until_{kNever};
  // The number of RunInline() calls since the current inline run began, including that run's own.
  std::atomic<int> inline_calls_{0};
  Flag work_;  // Raised when RunOnce() needs to be called.
};

void Runner::Wake() {
  // Waking a sleeping thread is slow. So if the task's own thread is asleep, call Offer(), which
  // queues the task to run on the calling thread. If the task's thread is awake or Offer()
  // declines, leave the work to the task's thread.
  //
  // Reading `task_` needs no lock. Wake() is called through the TaskHandle, and only that handle's
  // destructor clears `task_`.
  if (!sleeps_.load() || !Offer()) {
    RunOnOwnThread();
  }
}

void Runner::RunOnOwnThread() {
  if (work_.Raise() && sleeps_.load()) {
    work_.WakeSleeper();
  }
}

void Runner::RunInline() {
  if (inline_calls_.fetch_add(1) > 0) {
    return;  // Another thread is running the task inline. It sees this call, and runs it again.
  }
  std::unique_lock running(running_, std::try_to_lock);
  if (running.owns_lock() && task_ == nullptr) {
    return;
  }
  const bool runs = running.owns_lock() && sleeps_.load() && task_->MayRunInline();
  const bool has_more = runs && task_->RunOnce() && task_->HasMore();
  const bool called_again = inline_calls_.exchange(0) > 1;
  if (runs && (has_more || called_again ? Offer() : task_->NextWake() >= sleeps_until_.load())) {
    return;
  }
  running = {};
  RunOnOwnThread();
}

void Runner::Run(bool runs_others) {
  while (!stop_.load()) {
    bool again;
    MonoTime next{0};
    {
      std::optional<InlineRunner> inline_runner;
      if (runs_others) {
        inline_runner.emplace();
      }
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
  ThreadTask(std::string name, bool latency_critical, Task& task, const Clock& clock)
      : runner_(std::make_shared<Runner>(task, clock)),
        thread_([runner = runner_, name = std::move(name), latency_critical] {
          NameThisThread(name);
          if (latency_critical) {
            UseShortTimeSlice();
          }
          runner->Run(/*runs_others=*/latency_critical);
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
    return std::make_unique<ThreadTask>(std::move(name), /*latency_critical=*/true, task, clock_);
  }

 private:
  Clock& clock_;
};

}  // namespace

std::unique_ptr<Executor> NewThreadExecutor(Clock& clock) {
  return std::make_unique<ThreadExecutor>(clock);
}

std::unique_ptr<TaskHandle> StartBackgroundTask(std::string name, Task& task, const Clock& clock) {
  return std::make_unique<ThreadTask>(std::move(name), /*latency_critical=*/false, task, clock);
}

}  // namespace mainstay
