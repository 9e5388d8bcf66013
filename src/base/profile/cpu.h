// CpuSampler is a sampling CPU profiler. It records a stack trace for every 10 ms of CPU time that
// the process uses.
//
// Invariants  I1 At most one sampler exists, because a process has only one profiling timer.
//             I2 An invalid frame pointer truncates a stack trace but cannot crash the process,
//                because frames are read through a system call.
// Threads     A sampler may be used by one thread at a time. SIGPROF interrupts whichever thread is
//             running.
// Limits      A profile holds 32,768 samples of up to 48 frames (13 MiB). Further samples are
//             dropped, and the profile's comment reports their number.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "base/common/status.h"

namespace mainstay::profile {

class CpuSampler {
 public:
  struct Recording;

  // Starts sampling. Returns FailedPrecondition if another sampler exists.
  static StatusOr<std::unique_ptr<CpuSampler>> Start();
  ~CpuSampler();

  // Stops sampling and returns the profile in pprof format. Reads the binary and its shared
  // libraries from disk to find function names.
  std::string Finish(std::chrono::nanoseconds duration);

 private:
  CpuSampler();

  const std::unique_ptr<Recording> recording_;
};

}  // namespace mainstay::profile
