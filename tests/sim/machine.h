// The simulated machine of one member but for its disk (disk.h) and its links (network.h): clocks,
// threads and a pool, on a World's time.
//
//   MachineClock  lives as long as the machine; it may run fast or slow, and its wall clock can be
//                 stepped.
//   Process       lives as long as one start of the member: its tasks run only while it does.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/env/clock.h"
#include "base/env/executor.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

class MachineClock : public Clock {
 public:
  // Gains `drift_ppm` microseconds in each second; loses them if negative.
  MachineClock(World& world, int64_t drift_ppm);
  MonoTime Now() const override { return ToMachine(world_.now()); }
  WallTime WallNow() const override { return ToMachine(world_.now()) - mono_ + wall_; }
  void StepWall(Span by) { wall_ += by; }
  MonoTime ToMachine(MonoTime at) const { return at + at * drift_ppm_ / kMillion + mono_; }
  // The first moment of the world that this clock calls `at`, or later.
  MonoTime ToWorld(MonoTime at) const {
    const Span ran = at - mono_;
    return ran - ran * drift_ppm_ / (kMillion + drift_ppm_) + Span(drift_ppm_ == 0 ? 0 : 1);
  }

 private:
  static constexpr int64_t kMillion = 1'000'000;

  World& world_;
  const int64_t drift_ppm_;
  const Span mono_;  // every machine counts from another start
  Span wall_;
};

// How long things take. Drawn per run.
struct Latencies {
  Span wake_max = std::chrono::microseconds(50);  // from Wake() to RunOnce()
  Span step = std::chrono::microseconds(10);      // what a RunOnce() that did something costs
  Span sync_min = std::chrono::microseconds(100);
  Span sync_max = std::chrono::milliseconds(2);
  double late_percent = 0.1;  // of wake-ups, by up to `late_max`: the scheduler had other things
  Span late_max = std::chrono::milliseconds(20);
};

class Process : public Executor, public WorkPool {
 public:
  Process(World& world, const MachineClock& clock, Latencies latencies);
  ~Process() override;

  // Task "wal" is late by the time that a sync takes; what comes meanwhile shares it.
  std::unique_ptr<TaskHandle> Start(std::string name, Task& task) override;
  [[nodiscard]] bool TrySubmit(absl::AnyInvocable<void()> work) override;

  // Runs what the pool has taken, as the end of a real pool does. To be called when the member has
  // stopped and before it is destroyed.
  void FinishWork();

  // Nothing runs before `until`: SIGSTOP, a swapping machine.
  void Pause(MonoTime until);
  MonoTime paused_until() const { return paused_until_; }
  // The task `name` does not run before `until`, and all others do: the disk hangs ("wal"), a page
  // is not there, the scheduler forgets a thread.
  void Stall(const std::string& name, MonoTime until) { stalled_until_[name] = until; }

  static constexpr size_t kWorkMax = 10'000;

 private:
  struct Thread;
  class Handle;
  using Works = std::map<uint64_t, absl::AnyInvocable<void()>>;  // by number, in order of arrival
  void Wake(const std::shared_ptr<Thread>& thread);
  void Schedule(const std::shared_ptr<Thread>& thread, MonoTime at);
  void Run(const std::shared_ptr<Thread>& thread);
  Span WakeDelay(const Thread& thread);

  World& world_;
  const MachineClock& clock_;
  const Latencies latencies_;
  MonoTime paused_until_{0};
  std::map<std::string, MonoTime> stalled_until_;  // by task
  uint64_t next_work_ = 0;
  std::shared_ptr<Works> works_;  // shared with events that outlive the process
};

}  // namespace mainstay::sim
