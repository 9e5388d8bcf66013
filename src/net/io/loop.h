// Loop: one epoll instance and all the connections on it.
//
// Invariants  I1 a wake-up handles ready input, then posted work and timers, then the batch-end
//             hook, then the output of each connection.
//             I2 one thread at a time runs the loop, and is called "the loop's thread": its first
//             thread; its standby thread, while the first one waits for the disk; or, for short
//             posted work, the thread that posted it (base/env/inline_runner.h).
//             I3 a timer is late by at most a tick (1 s), and only while the disk blocks a thread.
// Threads     Post() and PostShort(): any. All else: the loop's thread.
// Limits      Callers bound what they post. Most of it answers requests that were admitted.
#pragma once

#include <sys/epoll.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <thread>
#include <unordered_map>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/inline_runner.h"

namespace mainstay::net {

// Something with a file descriptor in the loop.
class Pollable {
 public:
  virtual ~Pollable() = default;
  virtual int fd() const = 0;
  virtual void OnReadable() = 0;
  virtual void OnWritable() = 0;
  // The other side has ended its half, or the connection broke: no event will follow, so that the
  // OnReadable() after this must read until the end.
  virtual void OnHangup() {}
  // End of a wake-up, if MarkDirty() was called in it.
  virtual void OnFlush() {}
  // Once a second.
  virtual void OnTick(MonoTime now) { (void)now; }
};

class Loop : LoopThreads::Body {
 public:
  Loop(std::string name, Clock& clock);
  Loop(const Loop&) = delete;
  Loop& operator=(const Loop&) = delete;
  ~Loop() override;

  Status Start();
  // Stops the thread and destroys what lives on the loop. Not from the loop itself.
  void Stop();

  void Post(absl::AnyInvocable<void()> work);
  // Posts work of microseconds that does not call PostShort() itself. It runs on the caller's
  // thread if that has an InlineRunner.
  void PostShort(absl::AnyInvocable<void()> work);
  using Timers = std::multimap<MonoTime, absl::AnyInvocable<void()>>;
  using Timer = Timers::iterator;
  Timer After(std::chrono::nanoseconds delay, absl::AnyInvocable<void()> work);
  // REQUIRES: the timer has not run.
  void Cancel(Timer timer) { timers_.erase(timer); }
  MonoTime now() const { return now_; }
  Clock& clock() const { return clock_; }
  // The hook runs after the input of a wake-up was handled, and again after its output.
  void set_batch_end(absl::AnyInvocable<void()> hook) { batch_end_ = std::move(hook); }
  // Whatever a user of the loop wants to find again from a Stream.
  void set_context(void* context) { context_ = context; }
  void* context() const { return context_; }

  // False, and `item` is destroyed, if the kernel does not take it (out of memory or of watches).
  bool Add(std::unique_ptr<Pollable> item);
  // Destroyed at the end of the wake-up.
  void Remove(Pollable* item);
  void MarkDirty(Pollable* item);
  void ForEach(const std::function<void(Pollable&)>& visit) {
    for (const auto& [item, held] : items_) {
      visit(*item);
    }
  }
  size_t timer_count() const { return timers_.size(); }

 private:
  // The right to run the loop. Outlives it, for threads that were offered to it.
  struct Turn : InlineTask {
    ~Turn() override;
    void RunInline() override;
    void RunOnOwnThread() override;  // wakes the loop's thread

    int event = -1;
    std::mutex running;    // held by the thread that runs the loop
    Loop* loop = nullptr;  // under it; null once the loop has stopped
  };
  using Work = std::vector<absl::AnyInvocable<void()>>;
  struct Item {
    std::unique_ptr<Pollable> owned;
    uint64_t tag;  // what epoll calls it
  };

  int RunTurn(std::span<const epoll_event> events) override;
  int ReplanSleep() override;
  void Wake() override { turn_->RunOnOwnThread(); }
  void Finish() override;

  std::unique_lock<std::mutex> LockLoop();
  void Handle(const epoll_event& event);
  void RunInline();
  void FinishTurn();
  void RunPosted(Work* posted);
  void RunTimers();
  int PlanSleep();

  const std::string name_;
  Clock& clock_;
  int epoll_ = -1;
  const std::shared_ptr<Turn> turn_ = std::make_shared<Turn>();
  MonoTime now_{};
  MonoTime next_tick_{};
  MonoTime sleeps_until_{};
  std::unordered_map<Pollable*, Item> items_;
  uint64_t items_added_ = 0;
  std::vector<Pollable*> dirty_;
  std::vector<std::unique_ptr<Pollable>> removed_;
  Timers timers_;
  absl::AnyInvocable<void()> batch_end_;
  void* context_ = nullptr;
  Work running_;

  Mutex mu_;
  Work posted_ ABSL_GUARDED_BY(mu_);
  Work short_ ABSL_GUARDED_BY(mu_);
  std::unique_ptr<LoopThreads> threads_;
};

}  // namespace mainstay::net
