// Interfaces for running work on threads. The work of each long-lived thread of a member is a Task,
// whose RunOnce() does whatever is ready and then returns. In the server, an Executor gives each
// task a thread that sleeps between runs. The simulator instead calls RunOnce() itself, in an order
// that it chooses and with simulated time.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "base/env/inline_runner.h"

namespace mainstay {

// The work of one long-lived thread, split into calls to RunOnce(). A task's methods are never
// called concurrently, except for MayRunInline(). If the task's thread is asleep, the caller of
// TaskHandle::Wake() may call RunOnce() itself, which is faster than waking that thread (see
// inline_runner.h).
class Task {
 public:
  virtual ~Task() = default;
  // Does the work that is ready now, without waiting for more. Returns true if there was any work.
  // If RunOnce() and HasMore() both return true, the executor calls RunOnce() again immediately.
  virtual bool RunOnce() = 0;
  // Returns true if the last RunOnce() may have left work undone. An implementation need not check
  // for newly submitted work, because the submitter calls TaskHandle::Wake(), which causes another
  // run.
  virtual bool HasMore() const { return true; }
  // Returns the time of the task's next timer, or kNever if it has none. The executor calls
  // RunOnce() at that time, even if nobody has called TaskHandle::Wake().
  virtual MonoTime NextWake() const { return kNever; }
  // Returns true if the pending work takes only microseconds, does no disk I/O and takes no lock
  // that is held during I/O. The caller of TaskHandle::Wake() may then do that work itself, which is
  // faster than waking the task's thread. Implementations must be thread-safe.
  virtual bool MayRunInline() const { return false; }
};

// The handle of a started task. Destroying the handle waits for the current RunOnce() to return,
// and joins the task's thread.
class TaskHandle {
 public:
  virtual ~TaskHandle() = default;
  // Signals that the task has new work, so that its RunOnce() will run at least once more.
  // Thread-safe, and cheap if the task is already awake.
  virtual void Wake() = 0;
};

// Gives each Task its own thread. Waking a thread is slow, so a thread that submits a little work
// to a task may instead run that task itself (see inline_runner.h).
class Executor {
 public:
  virtual ~Executor() = default;
  // Starts a thread that runs `task`, which must outlive the returned handle. `name` becomes the
  // thread's name and must be at most 15 bytes long. Returns the handle through which the caller
  // wakes and stops the task.
  virtual std::unique_ptr<TaskHandle> Start(std::string name, Task& task) = 0;
};

// A thread pool for work that must not delay the latency-critical threads. A member has pools for
// reads ("read-N"), large range responses ("list-N"), and hashing and maintenance ("bg-N").
class WorkPool {
 public:
  virtual ~WorkPool() = default;
  // Queues `work` and returns true. Returns false, and never runs `work`, if the queue is full or
  // the pool is shutting down. Queued work may run in any order, on any of the pool's threads.
  // Thread-safe.
  [[nodiscard]] virtual bool TrySubmit(absl::AnyInvocable<void()> work) = 0;
};

// Returns an Executor that runs each task on a real thread. An idle thread sleeps until it is
// woken, or until `clock` reaches the time that Task::NextWake() has returned. `clock` must outlive
// the executor and its tasks.
std::unique_ptr<Executor> NewThreadExecutor(Clock& clock);
// Returns a pool of `threads` threads, named `name`-0, `name`-1 and so on. At most `pending_max`
// work items can be queued. If `yields` is set, each work item is a step of a YieldWhenPreempted (see
// this_thread.h). The destructor waits for all queued work to finish.
std::unique_ptr<WorkPool> NewThreadPool(std::string name,
                                        int threads,
                                        size_t pending_max,
                                        bool yields = false);

}  // namespace mainstay
