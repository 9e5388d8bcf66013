// InlineRunner: runs a woken task on the thread that woke it. Waking another thread costs more than
// the work of a single request.
//
// Role        An Executor's tasks and net's loops are InlineTasks. Their threads open an
//             InlineRunner around each piece of work.
// Invariants  I1 an accepted task either runs inline or is woken on its own thread.
//             I2 tasks that only compute run before tasks that may block.
// Threads     An InlineRunner belongs to the thread that made it, and calls its tasks there.
// Limits      kRunsMax tasks run in one InlineRunner. Further ones run on their own threads.
// Sources     docs/inline-execution.md.
#pragma once

#include <sys/epoll.h>

#include <cstdint>
#include <memory>
#include <span>
#include <string>

#include "base/common/status.h"
#include "base/env/clock.h"

namespace mainstay {

// What a task's pending work costs.
enum class Cost : uint8_t {
  kUnbounded,  // Unknown or large. It runs on its own thread.
  kMayBlock,   // Small, but may wait for the disk. It runs inline only if there is a Standby.
  kCpuOnly,    // Microseconds of computing, with no disk and no lock that is held over I/O.
};

class InlineTask {
 public:
  virtual ~InlineTask() = default;
  // Does the pending work on the calling thread.
  virtual void RunInline() = 0;
  // Wakes the task's own thread for the pending work.
  virtual void RunOnOwnThread() = 0;
};

// Collects the tasks that its thread wakes, and runs them in its destructor. REQUIRES: no lock that
// a task may need is held at that point.
class InlineRunner {
 public:
  static constexpr int kRunsMax = 16;

  InlineRunner();
  ~InlineRunner();
  InlineRunner(const InlineRunner&) = delete;
  InlineRunner& operator=(const InlineRunner&) = delete;

  // Returns false if this thread has no InlineRunner, or the cost is too high for it.
  [[nodiscard]] static bool Offer(std::shared_ptr<InlineTask> task, Cost cost);

  // Does this thread's own work while it runs tasks that may block.
  class Standby {
   public:
    virtual ~Standby() = default;
    // Returns false to decline. Otherwise the standby works until GiveBack(), which the
    // InlineRunner calls when it ends. Both are called on the thread of the InlineRunner.
    virtual bool TakeOver() = 0;
    virtual void GiveBack() = 0;
  };
  // Sets the standby for the rest of this thread's life.
  static void SetStandby(Standby* standby);

 private:
  const bool outermost_;
};

// The two threads of an event loop. The first one runs each turn inside an InlineRunner, and the
// second one is its Standby.
class LoopThreads {
 public:
  // The loop. Both threads may call it at once, so it does its own locking.
  class Body {
   public:
    virtual ~Body() = default;
    // Handles the events. Returns the milliseconds until a turn is due even without an event.
    virtual int RunTurn(std::span<const epoll_event> events) = 0;
    // Computes that time again.
    virtual int ReplanSleep() = 0;
    // Causes an event.
    virtual void Wake() = 0;
    // The last call, made on the first thread after the second one has ended.
    virtual void Finish() = 0;
  };
  static StatusOr<std::unique_ptr<LoopThreads>> Start(const std::string& name,
                                                      int epoll,
                                                      Clock& clock,
                                                      Body& body);
  virtual ~LoopThreads() = default;
  // Joins both threads. It must be called once, before destruction.
  virtual void Stop() = 0;
};

}  // namespace mainstay
