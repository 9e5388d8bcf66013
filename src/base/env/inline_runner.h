// When thread A gives work to a task that belongs to a sleeping thread B, InlineRunner lets A do
// that work itself ("inline") instead of waking B. This lowers latency, because waking a thread
// takes longer than handling a single request.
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

// How expensive a task's pending work is. This decides whether the work may run inline, that is, on
// the thread that submitted it instead of on the task's own thread.
enum class Cost : uint8_t {
  kUnbounded,  // The work is large or of unknown size, and must run on the task's own thread.
  // The work is small but may wait for the disk. The submitting thread runs it only if a standby
  // thread covers that thread's normal work in the meantime (see InlineRunner::Standby).
  kMayBlock,
  // The work takes microseconds. It does no disk I/O and takes no lock that is held during I/O.
  kCpuOnly,
};

// A task that normally runs on its own thread, but that an InlineRunner can also run on another
// thread.
class InlineTask {
 public:
  virtual ~InlineTask() = default;
  // Does the pending work on the calling thread.
  virtual void RunInline() = 0;
  // Wakes the task's own thread, which then does the pending work.
  virtual void RunOnOwnThread() = 0;
};

// While an InlineRunner exists, tasks that the current thread would wake are queued instead (see
// Offer()). The destructor runs the queued tasks on the current thread. REQUIRES: at destruction,
// the thread holds no lock that a task may need.
class InlineRunner {
 public:
  static constexpr int kRunsMax = 16;

  InlineRunner();
  ~InlineRunner();
  InlineRunner(const InlineRunner&) = delete;
  InlineRunner& operator=(const InlineRunner&) = delete;

  // Queues `task` to run on the calling thread when that thread's InlineRunner is destroyed.
  // Returns false if the calling thread has no InlineRunner or `cost` is too high. The caller must
  // then wake the task's own thread.
  [[nodiscard]] static bool Offer(std::shared_ptr<InlineTask> task, Cost cost);

  // Controls a standby thread. While an InlineRunner's thread runs tasks that may block, the
  // standby thread does that thread's normal work, such as running its event loop.
  class Standby {
   public:
    virtual ~Standby() = default;
    // Asks the standby thread to take over the calling thread's normal work. Returns false if the
    // request is declined.
    virtual bool TakeOver() = 0;
    // Ends the takeover. The InlineRunner calls this on its own thread after it has run its tasks.
    virtual void GiveBack() = 0;
  };
  // Registers `standby` to cover for the calling thread, for the rest of that thread's life.
  static void SetStandby(Standby* standby);

 private:
  const bool outermost_;
};

// The two threads that run one event loop. Normally the primary thread runs each iteration ("turn")
// of the loop. After a turn, it may use an InlineRunner to run another thread's task. If that task
// may block, the standby thread runs the loop in the meantime.
class LoopThreads {
 public:
  // The event loop's logic. The primary and the standby thread may call these methods concurrently,
  // so the implementation must do its own locking.
  class Body {
   public:
    virtual ~Body() = default;
    // Runs one iteration of the event loop, which handles `events`. Returns the longest time in
    // milliseconds that the thread may wait for events before it calls RunTurn() again.
    virtual int RunTurn(std::span<const epoll_event> events) = 0;
    // Returns the longest time in milliseconds that the thread may now wait for events, like
    // RunTurn() but without handling any events.
    virtual int ReplanSleep() = 0;
    // Triggers an epoll event, so that a thread that is waiting for events calls RunTurn().
    virtual void Wake() = 0;
    // Called once at shutdown, after the last RunTurn(). Runs on the primary thread, after the
    // standby thread has exited.
    virtual void Finish() = 0;
  };
  // Starts the primary and the standby thread. They wait on the epoll descriptor `epoll` and pass
  // its events to `body`.
  static StatusOr<std::unique_ptr<LoopThreads>> Start(const std::string& name,
                                                      int epoll,
                                                      Clock& clock,
                                                      Body& body);
  virtual ~LoopThreads() = default;
  // Stops and joins both threads. Must be called exactly once, before destruction.
  virtual void Stop() = 0;
};

}  // namespace mainstay
