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
    // An inactive standby thread does not see events. Activate it, so that Wake() wakes it and it
    // notices `stop_`.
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
        // The primary thread took the loop back during this iteration, and may be sleeping with an
        // outdated timeout. Wake it so that it computes a new one.
        body_.Wake();
      }
    }
    // Wake the primary thread again so that it notices `stop_`. This standby thread may have
    // consumed the wake-up event that Stop() sent.
    body_.Wake();
  }

  size_t Await(Events& events, int wait_ms) const {
    const int n = ::epoll_wait(epoll_, events.data(), static_cast<int>(events.size()), wait_ms);
    return static_cast<size_t>(std::max(n, 0));
  }

  size_t AwaitAfterHandoff(Events& events) {
    const MonoTime idle_from = clock_.Now();
    // Compute the timeout again. The standby thread may have run the event loop during the handoff,
    // which makes the primary thread's earlier timeout outdated.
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
    // Make standby_epoll_ start or stop watching epoll_. If epoll_ already has pending events,
    // starting to watch it wakes the standby thread at once.
    MS_CHECK(::epoll_ctl(standby_epoll_, EPOLL_CTL_MOD, epoll_, &event) == 0);
  }

  const int epoll_;
  // The standby thread waits on this epoll instance, which watches `epoll_` only while the standby
  // thread is active.
  const int standby_epoll_;
  Clock& clock_;
  Body& body_;

  // Only the primary thread uses these three fields.
  HandoffBudget budget_;
  AdaptiveSpin spin_;
  bool handed_off_ = false;

  std::atomic<bool> stop_{false};
  std::atomic<bool> standby_active_{false};
  // True if the standby thread has had to run the event loop since the last TakeOver().
  std::atomic<bool> disturbed_{false};
  std::thread standby_, primary_;
};

}  // namespace

InlineRunner::InlineRunner() : outermost_(!std::exchange(offers.open, true)) {}

InlineRunner::~InlineRunner() {
  if (!outermost_) {
    return;
  }
  // Run the queued tasks, with the CPU-only tasks first. A task may queue further tasks while it
  // runs. After kRunsMax tasks, wake the remaining tasks on their own threads instead.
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
