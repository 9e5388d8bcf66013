// Sets the name and scheduling hints of the calling thread. Linux may ignore the hints, which
// affects only performance.
#pragma once

#include <chrono>
#include <string>

namespace mainstay {

// Sets the calling thread's name to the first 15 bytes of `name`.
void NameThisThread(const std::string& name);

// Requests a short time slice for the calling thread. When woken, the thread can then preempt
// others instead of waiting up to 4 ms for their slice to end. Its share of CPU time does not
// change. This has no effect before Linux 6.12.
void UseShortTimeSlice();

// Lowers the calling thread's priority. `nice` ranges from 0 to 19, as in nice(1).
void SetNice(int nice);

// Slows down long-running background work when other threads compete for the same core. The caller
// splits its work into steps of a few milliseconds and calls EndStep() after each.
class YieldWhenPreempted {
 public:
  YieldWhenPreempted();  // Begins the first step.
  // Ends the current step and begins the next. If the thread was preempted during the step, first
  // sleeps for as long as the step used the CPU, but at most 20 ms.
  void EndStep();

 private:
  std::chrono::nanoseconds used_before_;
  long preemptions_;
};

}  // namespace mainstay
