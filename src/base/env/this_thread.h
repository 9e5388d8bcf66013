// Sets the name and scheduling hints of the calling thread, and lets long work give way to urgent
// work. Linux may ignore the hints, which affects only performance. No thread changes its nice
// value, because that would also make it give way to other processes (decision D158).
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

namespace mainstay {

// Sets the calling thread's name to the first 15 bytes of `name`.
void NameThisThread(const std::string& name);

// Asks the Linux scheduler for a short time slice for the calling thread, which lowers its wake-up
// latency. A thread with a short slice can preempt a running thread instead of waiting up to 4 ms.
// The thread's share of CPU time does not change. Has no effect before Linux 6.12.
void UseShortTimeSlice();

// Returns the CPU time that the calling thread has used. Makes a system call.
std::chrono::nanoseconds ProcessorTime();

// Reports that this process is serving a write or a short read, to which YieldWhenPreempted gives
// way. Thread-safe, and cheap enough for every request.
void NoteUrgentWork();

// Reports that writes have added `added_bytes` to the `job_bytes` with which the calling thread's
// job began. At more than an eighth, the job is behind, and its current step ends without a sleep.
void NoteBacklog(uint64_t added_bytes, uint64_t job_bytes);

// Slows down long-running work while it competes for a core with this process's urgent work. The
// caller splits its work into steps of a few milliseconds and calls EndStep() after each.
class YieldWhenPreempted {
 public:
  YieldWhenPreempted();  // Starts measuring the first step of the background work.
  // Ends one step and starts the next. Sleeps if the thread was preempted during the step, which
  // shows that cores are scarce, and if NoteUrgentWork() was called during the step. The sleep
  // lasts as long as the step's CPU time, but at most 20 ms, so the work keeps at least half of its
  // speed. Returns true if it has slept.
  bool EndStep();

 private:
  std::chrono::nanoseconds used_before_;
  long preemptions_;
  uint64_t step_;  // The steps of all threads are numbered in the order in which they start.
};

}  // namespace mainstay
