#include "tests/sim/machine.h"

#include <algorithm>
#include <utility>

#include "tests/sim/blocking_task.h"

namespace mainstay::sim {
namespace {

constexpr Span kWallStart = std::chrono::seconds(1'700'000'000);
// The delay before a task runs again if its NextWake() time is already in the past. Without a
// delay, such a task would keep virtual time from advancing.
constexpr Span kIdleStep = std::chrono::milliseconds(1);

}  // namespace

MachineClock::MachineClock(World& world, int64_t drift_ppm)
    : world_(world),
      drift_ppm_(drift_ppm),
      mono_(world.Between(std::chrono::seconds(10), std::chrono::hours(10'000))),
      wall_(kWallStart + world.Between(Span(0), std::chrono::milliseconds(50))) {}

struct Process::Thread {
  Process* process;  // Valid only while `stopped` is false.
  Task* task;
  bool is_wal;
  const MonoTime* stalled_until;
  bool stopped = false;
  bool running = false;
  bool woken = false;    // True if Wake() has been called since the last run.
  MonoTime at = kNever;  // The time of the next scheduled run.
};

class Process::Handle : public TaskHandle {
 public:
  Handle(Process& process, std::shared_ptr<Thread> thread)
      : process_(process), thread_(std::move(thread)) {}
  ~Handle() override { thread_->stopped = true; }
  void Wake() override { process_.Wake(thread_); }

 private:
  Process& process_;
  const std::shared_ptr<Thread> thread_;
};

Process::Process(World& world, const MachineClock& clock, Latencies latencies)
    : world_(world), clock_(clock), latencies_(latencies), works_(std::make_shared<Works>()) {}

Process::~Process() {
  works_->clear();
}

std::unique_ptr<TaskHandle> Process::Start(std::string name, Task& task) {
  if (name == "split") {  // This task waits for responses in Network::Get().
    return StartBlockingTask(*this, clock_, "blocking split", task);
  }
  auto thread = std::make_shared<Thread>(Thread{this, &task, name == "wal", &stalled_until_[name]});
  Wake(thread);
  return std::make_unique<Handle>(*this, std::move(thread));
}

Span Process::WakeDelay(const Thread& thread) {
  const bool slow = world_.now() < slow_.until;
  if (thread.is_wal) {
    // A simulated write joins the sync that is under way. Equally slow disks must therefore finish
    // together, or one of them would seem to be fast.
    const Span rest =
        slow && slow_.sync > Span(0) ? slow_.sync - world_.now() % slow_.sync : Span(0);
    return rest + world_.Between(latencies_.sync_min, latencies_.sync_max);
  }
  if (slow) {
    return world_.Between(Span(0), latencies_.wake_max + slow_.wake);
  }
  return world_.Between(
      Span(0), world_.Chance(latencies_.late_percent) ? latencies_.late_max : latencies_.wake_max);
}

void Process::Wake(const std::shared_ptr<Thread>& thread) {
  // Several Wake() calls before the next run result in a single run.
  if (!std::exchange(thread->woken, true) && !thread->running) {
    Schedule(thread, world_.now() + WakeDelay(*thread));
  }
}

void Process::Schedule(const std::shared_ptr<Thread>& thread, MonoTime at) {
  at = std::max({at, paused_until_, *thread->stalled_until});
  if (at >= thread->at) {
    return;
  }
  thread->at = at;
  // Schedule the run. The callback does nothing if the task has meanwhile been stopped or
  // rescheduled. It captures only `thread`, which keeps it small enough to avoid a heap allocation.
  world_.At(at, [thread] {
    if (!thread->stopped && thread->at == thread->process->world_.now()) {
      thread->process->Run(thread);
    }
  });
}

void Process::Run(const std::shared_ptr<Thread>& thread) {
  thread->at = kNever;
  if (const MonoTime from = std::max(paused_until_, *thread->stalled_until); from > world_.now()) {
    return Schedule(thread, from);
  }
  thread->running = true;
  thread->woken = false;
  const bool any = thread->task->RunOnce();
  thread->running = false;
  if (thread->stopped) {
    return;
  }
  if ((any && thread->task->HasMore()) || thread->woken) {
    return Schedule(thread, world_.now() + latencies_.step);
  }
  const MonoTime next = thread->task->NextWake();
  if (next != kNever) {
    // A task may return any past time, even zero, to run at once. ToWorld() would overflow on that.
    const MonoTime at = next > clock_.Now() ? clock_.ToWorld(next) : world_.now();
    Schedule(thread, at > world_.now() ? at : world_.now() + kIdleStep);
  }
}

bool Process::TrySubmit(absl::AnyInvocable<void()> work) {
  if (works_->size() >= kWorkMax) {
    return false;
  }
  const uint64_t number = next_work_++;
  works_->emplace(number, std::move(work));
  const Span delay = world_.Between(latencies_.step, latencies_.sync_max);
  world_.At(std::max({world_.now() + delay, paused_until_, stalled_until_[kPool]}),
            [works = works_, number] {
              if (auto node = works->extract(number); !node.empty()) {
                node.mapped()();
              }
            });
  return true;
}

void Process::FinishWork() {
  while (!works_->empty()) {
    works_->extract(works_->begin()).mapped()();
  }
}

void Process::Pause(MonoTime until) {
  paused_until_ = std::max(paused_until_, until);
}

}  // namespace mainstay::sim
