// InlineRunner lets a thread run another thread's task itself ("inline") instead of waking the
// other thread. This lowers latency, because waking a thread takes longer than handling a single
// request.
//
// Role        Two kinds of objects implement InlineTask: Executor tasks and network event loops.
//             The thread of each such object creates an InlineRunner for each iteration of its main
//             loop.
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

// How expensive a task's pending work is. The cost decides whether the thread that submits the work
// may do it directly, instead of waking the task's own thread.
enum class Cost : uint8_t {
  kUnbounded,  // The work is large or of unknown size, and must run on the task's own thread.
  // The work is small but may wait for the disk. An event loop thread may do such work itself, but
  // only if a spare thread keeps its event loop running meanwhile (see InlineRunner::Standby).
  kMayBlock,
  // The work takes microseconds. It does no disk I/O and takes no lock that is held during I/O.
  kCpuOnly,
};

// A task that normally runs on its own thread. Waking that thread is slow, so a thread that submits
// work may instead run the task itself ("inline"), through an InlineRunner.
class InlineTask {
 public:
  virtual ~InlineTask() = default;
  // Does the task's pending work on the calling thread, instead of on the task's own thread.
  virtual void RunInline() = 0;
  // Wakes the task's own thread, which then does the pending work.
  virtual void RunOnOwnThread() = 0;
};

// Runs other threads' tasks on the current thread, to save the cost of waking those threads.
// Offer() queues a task during the InlineRunner's lifetime, and the destructor runs the queued
// tasks.
// REQUIRES: at destruction, the current thread holds no lock that a task may need.
class InlineRunner {
 public:
  static constexpr int kRunsMax = 16;

  InlineRunner();
  ~InlineRunner();
  InlineRunner(const InlineRunner&) = delete;
  InlineRunner& operator=(const InlineRunner&) = delete;

  // Tries to queue `task` on the calling thread's InlineRunner, whose destructor will run the task.
  // Returns false if the thread has no InlineRunner, or if `cost` is kUnbounded. Also returns false
  // for kMayBlock, unless a spare thread agrees to run the caller's event loop meanwhile. After
  // false, the caller must wake the task's own thread.
  [[nodiscard]] static bool Offer(std::shared_ptr<InlineTask> task, Cost cost);

  // Controls a standby thread, which is a spare thread for an event loop. The standby thread keeps
  // the event loop running while the loop's usual thread is busy with a task that may block.
  class Standby {
   public:
    virtual ~Standby() = default;
    // Asks the standby (spare) thread to run the calling thread's event loop until GiveBack(). The
    // calling thread can then run a blocking task without stalling the loop. Returns false, and
    // does nothing, if recent requests have saved no time (see HandoffBudget in inline_policy.h).
    virtual bool TakeOver() = 0;
    // Takes the event loop back from the standby (spare) thread, which has been responsible for the
    // loop since TakeOver(). The InlineRunner calls this method once its blocking tasks have
    // finished.
    virtual void GiveBack() = 0;
  };
  // Registers `standby` as the calling thread's spare thread. The spare thread runs the caller's
  // event loop while the caller is busy with a task that may block. The registration lasts until
  // the calling thread exits.
  static void SetStandby(Standby* standby);

 private:
  const bool outermost_;
};

// The two threads of one event loop: a primary thread and a spare "standby" thread. Normally the
// primary thread runs every iteration of the loop. Between iterations, the primary thread may run
// another thread's task through an InlineRunner. If that task may block, the standby thread runs
// the loop in the meantime.
class LoopThreads {
 public:
  // The interface to the event loop's logic. Each loop has a primary thread, and a spare thread
  // that stands in while the primary thread runs a blocking task. The two threads may call these
  // methods concurrently, so the implementation must do its own locking.
  class Body {
   public:
    virtual ~Body() = default;
    // Runs one iteration of the event loop, which handles `events`. Returns the timeout for the
    // next epoll_wait(), in milliseconds.
    virtual int RunTurn(std::span<const epoll_event> events) = 0;
    // Recomputes and returns the timeout for the next epoll_wait(), in milliseconds. Unlike
    // RunTurn(), this method handles no events.
    virtual int ReplanSleep() = 0;
    // Triggers an epoll event, so that a thread that is waiting for events calls RunTurn().
    virtual void Wake() = 0;
    // Called once at shutdown, after the last RunTurn(). Of the event loop's two threads, only the
    // primary thread is still running then, and it makes this call.
    virtual void Finish() = 0;
  };
  // Starts the event loop's two threads. The primary thread waits on the descriptor `epoll` and
  // passes its events to `body`. The standby thread does the same, but only while the primary
  // thread is busy with a task that may block.
  static StatusOr<std::unique_ptr<LoopThreads>> Start(const std::string& name,
                                                      int epoll,
                                                      Clock& clock,
                                                      Body& body);
  virtual ~LoopThreads() = default;
  // Stops and joins the event loop's two threads. Must be called exactly once, before destruction.
  virtual void Stop() = 0;
};

}  // namespace mainstay
