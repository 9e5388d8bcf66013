// The clock and the threads of a simulated machine, both driven by the World's virtual time. The
// machine's disk is in disk.h, and its peer connections are in network.h.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "base/env/clock.h"
#include "base/env/executor.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// The clock of one machine. It persists across restarts of the member. It may run fast or slow, and
// its wall time can jump.
class MachineClock : public Clock {
 public:
  // The clock runs fast by `drift_ppm` microseconds per second. A negative value makes it run slow.
  MachineClock(World& world, int64_t drift_ppm);
  MonoTime Now() const override { return ToMachine(world_.now()); }
  WallTime WallNow() const override { return ToMachine(world_.now()) - mono_ + wall_; }
  // Makes the wall clock jump by `by`. The monotonic clock is not affected.
  void StepWall(Span by) { wall_ += by; }
  // Converts the simulator's global time to the monotonic time of this machine.
  MonoTime ToMachine(MonoTime at) const { return at + at * drift_ppm_ / kMillion + mono_; }
  // Converts a monotonic time of this machine to the simulator's global time, rounding up.
  MonoTime ToWorld(MonoTime at) const {
    const Span ran = at - mono_;
    return ran - ran * drift_ppm_ / (kMillion + drift_ppm_) + Span(drift_ppm_ == 0 ? 0 : 1);
  }

 private:
  static constexpr int64_t kMillion = 1'000'000;

  World& world_;
  const int64_t drift_ppm_;
  const Span mono_;  // A random offset, so that monotonic times differ between machines.
  Span wall_;
};

// The scheduling and disk latencies of a machine.
struct Latencies {
  // The longest normal delay between waking a task and running it. `late_percent` adds longer
  // delays.
  Span wake_max = std::chrono::microseconds(50);
  // The delay between consecutive RunOnce() calls of a busy task.
  Span step = std::chrono::microseconds(10);
  Span sync_min = std::chrono::microseconds(100);
  Span sync_max = std::chrono::milliseconds(2);
  // The percentage of wake-ups that are delayed by up to `late_max`, as on an overloaded machine.
  double late_percent = 0.1;
  Span late_max = std::chrono::milliseconds(20);
};

// Simulates the threads and thread pools of one member process by running its tasks as World
// events. Each startup of the member creates a new Process.
class Process : public Executor, public WorkPool {
 public:
  Process(World& world, const MachineClock& clock, Latencies latencies);
  ~Process() override;

  // Starts a task. To simulate slow disk syncs, each wake-up of the task named "wal" is delayed by
  // the sync latency. Writes that arrive during that delay share one sync, as on a real member.
  std::unique_ptr<TaskHandle> Start(std::string name, Task& task) override;
  [[nodiscard]] bool TrySubmit(absl::AnyInvocable<void()> work) override;

  // Runs all work that is still queued, as a real pool does at shutdown. Call this after the server
  // has stopped and before it is destroyed.
  void FinishWork();

  // Suspends the whole process until `until`, as SIGSTOP or heavy swapping would.
  void Pause(MonoTime until);
  MonoTime paused_until() const { return paused_until_; }
  // Suspends only the task `name` until `until`. For the task "wal", this simulates a hung disk.
  // The name kPool suspends the work that is submitted from now on.
  void Stall(const std::string& name, MonoTime until) { stalled_until_[name] = until; }
  static constexpr const char* kPool = "pool";
  // Until `until`, completes one WAL sync in each `sync`, and wakes other tasks up to `wake` late.
  void SlowDown(Span sync, Span wake, MonoTime until) { slow_ = {sync, wake, until}; }

  // Makes every WAL sync from now on take exactly `latency`.
  void SetSyncLatency(Span latency) { latencies_.sync_min = latencies_.sync_max = latency; }

  static constexpr size_t kWorkMax = 10'000;

 private:
  struct Thread;
  class Handle;
  // Queued pool work, by submission number.
  using Works = std::map<uint64_t, absl::AnyInvocable<void()>>;
  void Wake(const std::shared_ptr<Thread>& thread);
  void Schedule(const std::shared_ptr<Thread>& thread, MonoTime at);
  void Run(const std::shared_ptr<Thread>& thread);
  Span WakeDelay(const Thread& thread);

  World& world_;
  const MachineClock& clock_;
  Latencies latencies_;
  struct {
    Span sync{0}, wake{0};
    MonoTime until{0};
  } slow_;
  MonoTime paused_until_{0};
  // For each task name, the time until which Stall() suspends that task.
  std::map<std::string, MonoTime> stalled_until_;
  uint64_t next_work_ = 0;
  // The queued pool work. It is a shared_ptr because the World events that run the work may outlive
  // this Process.
  std::shared_ptr<Works> works_;
};

}  // namespace mainstay::sim
