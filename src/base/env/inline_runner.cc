#include "base/env/inline_runner.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <thread>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "base/env/inline_policy.h"
#include "base/env/this_thread.h"

namespace mainstay {
namespace {

// The state of the current thread's InlineRunner.
struct Offers {
  bool open = false;  // True while this thread has an InlineRunner.
  InlineRunner::Standby* standby = nullptr;
  bool standby_active = false;
  std::vector<std::shared_ptr<InlineTask>> cpu_only;
  std::vector<std::shared_ptr<InlineTask>> may_block;
};
thread_local Offers offers;

std::shared_ptr<InlineTask> PopFront(std::vector<std::shared_ptr<InlineTask>>* from) {
  std::shared_ptr<InlineTask> first = std::move(from->front());
  from->erase(from->begin());  // Erasing from the front is cheap, because the queue is short.
  return first;
}

class ThreadPair : public LoopThreads, InlineRunner::Standby {
 public:
  ThreadPair(const std::string& name, int epoll, int standby_epoll, Clock& clock, Body& body)
      : epoll_(epoll), standby_epoll_(standby_epoll), clock_(clock), body_(body) {
    const auto start = [this, &name](void (ThreadPair::*run)()) {
      return std::thread([this, name, run] {
        NameThisThread(name);
        UseShortTimeSlice();
        (this->*run)();
      });
    };
    standby_ = start(&ThreadPair::RunStandby);
    primary_ = start(&ThreadPair::RunPrimary);
  }
  ~ThreadPair() override { ::close(standby_epoll_); }

  void Stop() override {
    stop_.store(true);
    body_.Wake();
    primary_.join();
  }

 private:
  using Events = std::array<epoll_event, 256>;
  static constexpr int kStandbyWaitMs = 1000;

  void RunPrimary() {
    InlineRunner::SetStandby(this);
    Events events;
    int wait_ms = 0;
    while (!stop_.load()) {
      const size_t n =
          std::exchange(handed_off_, false) ? AwaitAfterHandoff(events) : Await(events, wait_ms);
      const InlineRunner inline_runner;
      wait_ms = body_.RunTurn({events.data(), n});
    }
    // Shut down `standby_`, the spare thread that runs this event loop while the primary thread is
    // busy. The spare thread ignores all events while it is inactive, so activate it first. Wake()
    // then wakes the spare thread, which sees `stop_` and exits.
    SetStandbyActive(true);
    body_.Wake();
    standby_.join();
    body_.Finish();
  }

  void RunStandby() {
    Events events;
    int wait_ms = 0;
    while (!stop_.load()) {
      epoll_event ignored;
      ::epoll_wait(standby_epoll_, &ignored, 1, std::exchange(wait_ms, kStandbyWaitMs));
      if (!standby_active_.load()) {
        continue;
      }
      const size_t n = Await(events, 0);
      const InlineRunner inline_runner;
      disturbed_.store(true);
      wait_ms = body_.RunTurn({events.data(), n});
      if (!standby_active_.load()) {
        // The event loop's primary thread has taken the loop back while this spare thread was still
        // in RunTurn(). That RunTurn() may have set a timer after the primary thread computed its
        // epoll timeout. Wake the primary thread, so that it recomputes the timeout and does not
        // miss the timer.
        body_.Wake();
      }
    }
    // Wake the event loop's primary thread, so that it sees `stop_` and exits. Stop() has already
    // sent a wake-up event. However, both threads of the loop read the same epoll instance, so this
    // thread may have consumed that event.
    body_.Wake();
  }

  size_t Await(Events& events, int wait_ms) const {
    const int n = ::epoll_wait(epoll_, events.data(), static_cast<int>(events.size()), wait_ms);
    return static_cast<size_t>(std::max(n, 0));
  }

  size_t AwaitAfterHandoff(Events& events) {
    const MonoTime idle_from = clock_.Now();
    // Recompute the epoll timeout, which depends on the event loop's timers. While this thread ran
    // a blocking task, a spare thread ran the event loop and may have changed those timers.
    const int wait_ms = body_.ReplanSleep();
    for (;;) {
      const bool spins = wait_ms > 0 && spin_.ShouldSpin();
      const size_t n = Await(events, spins ? 0 : wait_ms);
      spin_.Record(clock_.Now() - idle_from);
      if (n > 0 || !spins) {
        return n;
      }
    }
  }

  bool TakeOver() override {
    if (!budget_.Allows()) {
      return false;
    }
    disturbed_.store(false);
    SetStandbyActive(true);
    return true;
  }

  void GiveBack() override {
    SetStandbyActive(false);
    budget_.Record(disturbed_.load());
    handed_off_ = true;
  }

  void SetStandbyActive(bool on) {
    standby_active_.store(on);
    epoll_event event{};
    event.events = on ? uint32_t{EPOLLIN} : 0;
    // Turn event delivery on or off for the spare thread, which runs the event loop while the
    // primary thread is busy. The spare thread sleeps on `standby_epoll_`. It sees the loop's
    // events only while `standby_epoll_` watches the loop's own epoll instance, `epoll_`.
    MS_CHECK(::epoll_ctl(standby_epoll_, EPOLL_CTL_MOD, epoll_, &event) == 0);
  }

  const int epoll_;
  // The epoll instance on which the event loop's spare thread sleeps. It watches `epoll_` only
  // while the spare thread stands in for the busy primary thread. At other times, the loop's events
  // therefore do not wake the spare thread.
  const int standby_epoll_;
  Clock& clock_;
  Body& body_;

  // Only the thread that executes RunPrimary() uses the next three fields, so they need no lock.
  HandoffBudget budget_;
  AdaptiveSpin spin_;
  bool handed_off_ = false;

  std::atomic<bool> stop_{false};
  std::atomic<bool> standby_active_{false};
  // True if the spare thread had to wake up while it was standing in for the event loop's primary
  // thread. The primary thread hands the loop over so that it can run a task without waking any
  // other thread. If this flag is set, the handover has therefore saved nothing.
  std::atomic<bool> disturbed_{false};
  std::thread standby_, primary_;
};

}  // namespace

InlineRunner::InlineRunner() : outermost_(!std::exchange(offers.open, true)) {}

InlineRunner::~InlineRunner() {
  if (!outermost_) {
    return;
  }
  // Run the tasks that Offer() has queued, starting with those that cannot block. A running task
  // may queue more tasks, which could keep this thread from its own work forever. So run at most
  // kRunsMax tasks here, and wake the own thread of each remaining task.
  for (int runs = 0; !offers.cpu_only.empty() || !offers.may_block.empty(); ++runs) {
    const std::shared_ptr<InlineTask> next =
        PopFront(offers.cpu_only.empty() ? &offers.may_block : &offers.cpu_only);
    if (runs < kRunsMax) {
      next->RunInline();
    } else {
      next->RunOnOwnThread();
    }
  }
  offers.open = false;
  if (std::exchange(offers.standby_active, false)) {
    offers.standby->GiveBack();
  }
}

bool InlineRunner::Offer(std::shared_ptr<InlineTask> task, Cost cost) {
  if (!offers.open || cost == Cost::kUnbounded) {
    return false;
  }
  if (cost == Cost::kMayBlock && !offers.standby_active) {
    offers.standby_active = offers.standby != nullptr && offers.standby->TakeOver();
    if (!offers.standby_active) {
      return false;
    }
  }
  auto& queue = cost == Cost::kCpuOnly ? offers.cpu_only : offers.may_block;
  if (std::find(queue.begin(), queue.end(), task) == queue.end()) {
    queue.push_back(std::move(task));
  }
  return true;
}

void InlineRunner::SetStandby(Standby* standby) {
  offers.standby = standby;
}

StatusOr<std::unique_ptr<LoopThreads>> LoopThreads::Start(const std::string& name,
                                                          int epoll,
                                                          Clock& clock,
                                                          Body& body) {
  const int standby_epoll = ::epoll_create1(EPOLL_CLOEXEC);
  epoll_event none{};
  if (standby_epoll < 0 || ::epoll_ctl(standby_epoll, EPOLL_CTL_ADD, epoll, &none) != 0) {
    const Status failure = ErrnoStatus("event loop", errno);
    ::close(standby_epoll);
    return failure;
  }
  return std::make_unique<ThreadPair>(name, epoll, standby_epoll, clock, body);
}

}  // namespace mainstay
