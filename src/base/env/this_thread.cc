#include "base/env/this_thread.h"

#include <pthread.h>
#include <sched.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <ctime>
#include <thread>
#include <utility>

namespace mainstay {
namespace {

// The `struct sched_attr` of sched_setattr(2). Debian 12's C library declares neither the struct
// nor the function.
struct SchedulingAttributes {
  uint32_t size = sizeof(SchedulingAttributes);
  uint32_t policy = SCHED_OTHER;
  uint64_t flags = 0;
  int32_t nice = 0;
  uint32_t priority = 0;
  uint64_t runtime_ns = 0;  // The sched_runtime field, which sets the time slice.
  uint64_t deadline_ns = 0;
  uint64_t period_ns = 0;
};
constexpr uint64_t kShortTimeSliceNs = 100 * 1000;  // The shortest time slice that Linux allows.
constexpr std::chrono::milliseconds kYieldMax{20};

// The number of the newest step of any YieldWhenPreempted, now and at the last NoteUrgentWork().
std::atomic<uint64_t> g_newest_step{0};
std::atomic<uint64_t> g_newest_step_at_urgent_work{0};
thread_local bool g_behind = false;

// Returns the number of times that the calling thread has been preempted.
long Preemptions() {
  struct rusage used{};
  ::getrusage(RUSAGE_THREAD, &used);
  return used.ru_nivcsw;
}

}  // namespace

void NameThisThread(const std::string& name) {
  pthread_setname_np(pthread_self(), name.substr(0, 15).c_str());
}

void UseShortTimeSlice() {
  SchedulingAttributes wanted;
  wanted.nice = ::getpriority(PRIO_PROCESS, 0);  // Keep the calling thread's current nice value.
  wanted.runtime_ns = kShortTimeSliceNs;
  ::syscall(SYS_sched_setattr, 0, &wanted, 0);
}

std::chrono::nanoseconds ProcessorTime() {
  timespec used{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

void NoteUrgentWork() {
  // Write only once per step, so that the callers do not contend for the cache line.
  const uint64_t step = g_newest_step.load(std::memory_order_relaxed);
  if (g_newest_step_at_urgent_work.load(std::memory_order_relaxed) < step) {
    g_newest_step_at_urgent_work.store(step, std::memory_order_relaxed);
  }
}

void NoteBacklog(uint64_t added_bytes, uint64_t job_bytes) {
  g_behind = added_bytes > job_bytes / 8;
}

YieldWhenPreempted::YieldWhenPreempted()
    : used_before_(ProcessorTime()), preemptions_(Preemptions()), step_(++g_newest_step) {}

bool YieldWhenPreempted::EndStep() {
  const bool yields = !std::exchange(g_behind, false) &&
                      g_newest_step_at_urgent_work.load(std::memory_order_relaxed) >= step_ &&
                      Preemptions() != preemptions_;
  if (yields) {
    std::this_thread::sleep_for(
        std::min<std::chrono::nanoseconds>(ProcessorTime() - used_before_, kYieldMax));
  }
  *this = YieldWhenPreempted();
  return yields;
}

}  // namespace mainstay
