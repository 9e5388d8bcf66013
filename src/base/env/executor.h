// Threads as a parameter. Every thread of a member is a Task whose RunOnce() does what is ready and
// returns; blocking waits exist only in the production Executor. The simulator calls RunOnce() in
// its own order on virtual time.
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

// The work of one thread. While that thread sleeps, an InlineRunner may run the task. Only cost()
// is called concurrently.
class Task {
 public:
  virtual ~Task() = default;
  // Does what is ready now, without waiting. True if it did anything; it is called again at once if
  // it also HasMore().
  virtual bool RunOnce() = 0;
  // True if the last RunOnce() left work behind. Work that comes with a Wake() does not count.
  virtual bool HasMore() const { return true; }
  // The latest time at which RunOnce() must be called without a Wake(); kNever for none.
  virtual MonoTime NextWake() const { return kNever; }
  // The cost of all pending work. Unless it is kUnbounded, the waking thread may run the task. Any
  // thread.
  virtual Cost cost() const { return Cost::kUnbounded; }
};

// A started task. Destruction stops the thread after its current RunOnce() and joins it.
class TaskHandle {
 public:
  virtual ~TaskHandle() = default;
  // RunOnce() will run after this call. Any thread; cheap when the task is awake already.
  virtual void Wake() = 0;
};

// Its threads open an InlineRunner around each RunOnce().
class Executor {
 public:
  virtual ~Executor() = default;
  // Runs `task`, which must outlive the handle, on a thread of its own called `name` (at most 15
  // bytes).
  virtual std::unique_ptr<TaskHandle> Start(std::string name, Task& task) = 0;
};

// Work off the hot threads: reads ("read-N"), long answers ("list-N"), hashes, upkeep ("bg-N").
class WorkPool {
 public:
  virtual ~WorkPool() = default;
  // False if the pool's queue is full; the work was not taken. Work runs in any order, on any pool
  // thread.
  [[nodiscard]] virtual bool TrySubmit(absl::AnyInvocable<void()> work) = 0;
};

std::unique_ptr<Executor> NewThreadExecutor(Clock& clock);
// `threads` threads called name-0...; at most `pending_max` items wait. `nice` lowers their
// priority (0 to 19, as in nice(1)). Destruction finishes the accepted work.
std::unique_ptr<WorkPool> NewThreadPool(std::string name,
                                        int threads,
                                        size_t pending_max,
                                        int nice = 0);

}  // namespace mainstay
