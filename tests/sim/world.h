// sim::World: virtual time and chance. All that happens in a run is an event of one queue, in the
// order of its time, then of its making: one seed is one run.
//
// Threads  One. Nothing in a run reads a real clock, starts a thread or looks at an address.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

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
  // True in `percent` of all cases.
  bool Chance(double percent) {
    return static_cast<double>(random_.Below(1'000'000)) < percent * 10'000;
  }
  Span Between(Span from, Span to) {
    return from + Span(static_cast<int64_t>(
                      random_.Below(static_cast<uint64_t>((to - from).count()) + 1)));
  }

  void At(MonoTime when, absl::AnyInvocable<void()> what);
  void After(Span delay, absl::AnyInvocable<void()> what) { At(now_ + delay, std::move(what)); }
  // Runs events until `end`, or until something was found to be wrong.
  void RunUntil(MonoTime end);
  void RunFor(Span span) { RunUntil(now_ + span); }

  // The one that runs, for log lines; null: none.
  static const World* current() { return current_; }

  // A finding ends the run. The first is what counts; later ones may follow from it.
  void Violation(std::string what);
  bool failed() const { return !violations_.empty(); }
  const std::vector<std::string>& violations() const { return violations_; }

  // Mixes `value` into the trace: two runs of a seed end with the same.
  void AddToTrace(uint64_t value) { trace_ = (trace_ ^ value) * 0x9E3779B97F4A7C15 + (trace_ >> 29); }
  uint64_t trace() const { return trace_; }
  uint64_t events() const { return next_number_; }

 private:
  struct Event {
    MonoTime at;
    uint64_t number;
    uint32_t slot;  // of `slots_`: what is small is cheap to sort
    // Of a heap whose top comes first.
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

  // Is there an event at or before `end`? If so, it is near_.top().
  bool NextBy(MonoTime end);

  static inline const World* current_ = nullptr;

  const World* const outer_;
  SeededRandom random_;
  MonoTime now_{0};
  uint64_t next_number_ = 0;
  // Most events are due at once, among thousands of timeouts that are not: those before near_end_
  // have a small heap of their own.
  Heap near_, far_;
  MonoTime near_end_{0};
  std::vector<absl::AnyInvocable<void()>> slots_;
  std::vector<uint32_t> free_slots_;
  std::vector<std::string> violations_;
  uint64_t trace_ = 0;
};

}  // namespace mainstay::sim
