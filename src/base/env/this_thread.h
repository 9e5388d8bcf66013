// Sets the name and scheduling hints of the calling thread. Linux may ignore the hints, which
// affects only performance.
#pragma once

#include <chrono>
#include <string>

namespace mainstay {

// Sets the calling thread's name to the first 15 bytes of `name`.
void NameThisThread(const std::string& name);

// Asks the Linux scheduler for a short time slice for the calling thread, which lowers its wake-up
// latency. A thread with a short slice can preempt a running thread instead of waiting up to 4 ms.
// The thread's share of CPU time does not change. Has no effect before Linux 6.12.
void UseShortTimeSlice();

// Lowers the calling thread's priority. `nice` ranges from 0 to 19, as in nice(1).
void SetNice(int nice);

// Slows down long-running background work when other threads compete for the same core. The caller
// splits its work into steps of a few milliseconds and calls EndStep() after each.
class YieldWhenPreempted {
 public:
  YieldWhenPreempted();  // Starts measuring the first step of the background work.
  // Ends one step of background work, and sleeps if the thread was preempted during the step. A
  // preemption shows that other threads need this core. The sleep lasts as long as the step's CPU
  // time, but at most 20 ms.
  void EndStep();

 private:
  std::chrono::nanoseconds used_before_;
  long preemptions_;
};

}  // namespace mainstay
