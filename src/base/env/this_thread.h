// Scheduling hints for the calling thread. Linux may ignore them; only timing depends on it.
#pragma once

#include <chrono>
#include <string>

namespace mainstay {

// Uses the first 15 bytes of the name.
void NameThisThread(const std::string& name);

// Lets the thread preempt others when it is woken, instead of waiting up to 4 ms for their time
// slice to end. Its share of the processor stays the same. Needs Linux 6.12.
void UseShortTimeSlice();

// Lowers the priority of background work: 0 to 19, as in nice(1).
void SetNice(int nice);

// Paces long background work, in steps of some milliseconds. It sleeps only when other threads
// compete for the core.
class YieldWhenPreempted {
 public:
  YieldWhenPreempted();  // the first step begins
  // If the step was preempted, sleeps for the processor time that it took, at most 20 ms. Then the
  // next step begins.
  void EndStep();

 private:
  std::chrono::nanoseconds used_before_;
  long preemptions_;
};

}  // namespace mainstay
