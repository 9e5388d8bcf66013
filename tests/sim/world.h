// World is the core of the simulator. It owns the virtual time, the random number generator and the
// event queue. Events run in order of time, and events with equal times run in order of creation.
// The seed therefore determines the whole run.
//
// Threads     The simulator has one thread. Code in a run must not read a real clock, start a
//             thread or depend on memory addresses, because each of these breaks determinism.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/parallel.h"
#include "base/env/clock.h"
#include "base/env/random.h"

namespace mainstay::sim {

using Span = std::chrono::nanoseconds;

class World {
 public:
  explicit World(uint64_t seed) : outer_(std::exchange(current_, this)), random_(seed) {}
  ~World() { current_ = outer_; }
  World(const World&) = delete;
  World& operator=(const World&) = delete;

  MonoTime now() const { return now_; }
  SeededRandom& random() { return random_; }
  // Returns true with a probability of `percent` percent.
  bool Chance(double percent) {
    return static_cast<double>(random_.Below(1'000'000)) < percent * 10'000;
  }
  // Returns a uniformly random duration in [from, to].
  Span Between(Span from, Span to) {
    return from + Span(static_cast<int64_t>(
                      random_.Below(static_cast<uint64_t>((to - from).count()) + 1)));
  }

  // Schedules a callback to run at the time `when`. A time in the past counts as now.
  void At(MonoTime when, absl::AnyInvocable<void()> what);
  // Schedules a callback to run after `delay`.
  void After(Span delay, absl::AnyInvocable<void()> what) { At(now_ + delay, std::move(what)); }
  // Runs events until the time `end`, or until a check fails.
  void RunUntil(MonoTime end);
  // Runs events for the virtual duration `span`, or until a check fails.
  void RunFor(Span span) { RunUntil(now_ + span); }
  // Returns true while an event runs. An event must not call RunUntil() or RunFor().
  bool in_event() const { return in_event_; }

  // Returns the most recently created World that still exists, or null. The log sink takes its
  // timestamps from that World.
  static const World* current() { return current_; }

  // Records a failed check (a violation) and stops the run. If several are recorded, the later ones
  // may be consequences of the first.
  void Violation(std::string what);
  // If a check has failed, puts `context` in front of the first violation's message.
  void ExplainViolation(const std::string& context) {
    if (failed()) {
      violations_.front().insert(0, context + ": ");
    }
  }
  bool failed() const { return !violations_.empty(); }
  const std::vector<std::string>& violations() const { return violations_; }

  // Mixes `value` into the trace, a hash that must be equal for two runs of the same seed.
  void AddToTrace(uint64_t value) {
    trace_ = (trace_ ^ value) * 0x9E3779B97F4A7C15 + (trace_ >> 29);
  }
  uint64_t trace() const { return trace_; }
  uint64_t events() const { return next_number_; }

 private:
  struct Event {
    MonoTime at;
    uint64_t number;
    // Index of the event's callback in `slots_`. The callback is stored separately to keep heap
    // elements small.
    uint32_t slot;
    // The order is reversed so that the earliest event is at the top of the max-heap.
    bool operator<(const Event& other) const {
      return at != other.at ? at > other.at : number > other.number;
    }
  };
  class Heap {
   public:
    bool empty() const { return events_.empty(); }
    const Event& top() const { return events_.front(); }
    void Push(const Event& event) {
      events_.push_back(event);
      std::push_heap(events_.begin(), events_.end());
    }
    Event Pop() {
      std::pop_heap(events_.begin(), events_.end());
      const Event event = events_.back();
      events_.pop_back();
      return event;
    }

   private:
    std::vector<Event> events_;
  };
  static constexpr Span kNear = std::chrono::milliseconds(1);

  // Returns true if an event is due at or before `end`. If so, it leaves the earliest event at the
  // top of the heap `near_`.
  bool NextBy(MonoTime end);

  static inline const World* current_ = nullptr;

  const World* const outer_;
  SingleThreadedScope single_threaded_;
  SeededRandom random_;
  MonoTime now_{0};
  bool in_event_ = false;
  uint64_t next_number_ = 0;
  // Most events are due almost immediately, while thousands of timeouts lie far in the future. For
  // speed, the events before `near_end_` are kept in a separate, small heap.
  Heap near_, far_;
  MonoTime near_end_{0};
  std::vector<absl::AnyInvocable<void()>> slots_;
  std::vector<uint32_t> free_slots_;
  std::vector<std::string> violations_;
  uint64_t trace_ = 0;
};

}  // namespace mainstay::sim
