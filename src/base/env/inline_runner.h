// InlineRunner runs a woken task on the thread that woke it, instead of on the task's own thread.
// This lowers latency, because waking another thread takes longer than handling a single request.
//
// Role        The tasks of an Executor and the network event loops implement InlineTask. Their
//             threads create an InlineRunner around each unit of work.
// Invariants  I1 A task that Offer() accepts is either run inline or woken on its own thread.
//             I2 Tasks that only use the CPU run before tasks that may block.
// Threads     An InlineRunner is used only by the thread that created it, and runs tasks on that
//             thread.
// Limits      One InlineRunner runs at most kRunsMax tasks. It wakes further tasks on their own
//             threads.
// Sources     docs/internals/inline-execution.md.
#pragma once

#include <sys/epoll.h>

#include <cstdint>
#include <memory>
#include <span>
#include <string>

#include "base/common/status.h"
#include "base/env/clock.h"

namespace mainstay {

// How expensive a task's pending work is. This decides whether the task may run inline.
enum class Cost : uint8_t {
  kUnbounded,  // The work is large or of unknown size, and must run on the task's own thread.
  // The work is small but may wait for the disk. It runs inline only if a Standby takes over the
  // calling thread's own work.
  kMayBlock,
  // The work takes microseconds. It does no disk I/O and takes no lock that is held during I/O.
  kCpuOnly,
};

class InlineTask {
 public:
  virtual ~InlineTask() = default;
  // Does the pending work on the calling thread.
  virtual void RunInline() = 0;
  // Wakes the task's own thread for the pending work.
  virtual void RunOnOwnThread() = 0;
};

// Collects the tasks that the current thread wakes while this object exists, and runs them in its
// destructor. REQUIRES: at destruction, the thread holds no lock that a task may need.
class InlineRunner {
 public:
  static constexpr int kRunsMax = 16;

  InlineRunner();
  ~InlineRunner();
  InlineRunner(const InlineRunner&) = delete;
  InlineRunner& operator=(const InlineRunner&) = delete;

  // Queues `task` to run when this thread's InlineRunner is destroyed. Returns false if the thread
  // has no InlineRunner or `cost` is too high. The caller must then wake the task's own thread.
  [[nodiscard]] static bool Offer(std::shared_ptr<InlineTask> task, Cost cost);

  // A second thread that takes over this thread's normal work, such as its event loop, while this
  // thread runs tasks that may block.
  class Standby {
   public:
    virtual ~Standby() = default;
    // TakeOver() asks the standby to start working, and returns false if it declines. The
    // InlineRunner calls GiveBack() when it has run its tasks. Both methods are called on the
    // InlineRunner's thread.
    virtual bool TakeOver() = 0;
    virtual void GiveBack() = 0;
  };
  // Sets the Standby of the calling thread, for the rest of the thread's life.
  static void SetStandby(Standby* standby);

 private:
  const bool outermost_;
};

// The two threads of an event loop. The primary thread runs each iteration (turn) of the loop
// inside an InlineRunner. The standby thread runs the loop while the primary thread runs a task
// that may block.
class LoopThreads {
 public:
  // The event loop's logic. Both threads may call it concurrently, so it must do its own locking.
  class Body {
   public:
    virtual ~Body() = default;
    // Handles `events`. Returns the number of milliseconds after which it must be called again even
    // if there are no events.
    virtual int RunTurn(std::span<const epoll_event> events) = 0;
    // Recomputes the timeout that RunTurn() returns, without handling any events.
    virtual int ReplanSleep() = 0;
    // Triggers an epoll event, so that a waiting thread runs another turn.
    virtual void Wake() = 0;
    // Called last, on the primary thread, after the standby thread has exited.
    virtual void Finish() = 0;
  };
  // Starts both threads. They wait on the epoll descriptor `epoll` and pass its events to `body`.
  static StatusOr<std::unique_ptr<LoopThreads>> Start(const std::string& name,
                                                      int epoll,
                                                      Clock& clock,
                                                      Body& body);
  virtual ~LoopThreads() = default;
  // Stops and joins both threads. Must be called exactly once, before destruction.
  virtual void Stop() = 0;
};

}  // namespace mainstay
