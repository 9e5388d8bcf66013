// CpuSampler records where this process spends processor time, 100 times per second of it.
//
// Invariants  I1 at most one sampler exists, because the process has one profiling timer.
//             I2 a bad frame pointer shortens a stack and never crashes: the kernel reads the frames.
// Threads     Any, one at a time. SIGPROF interrupts whichever thread runs.
// Limits      32,768 samples of 48 frames (13 MiB). The profile's comment counts further samples.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "base/common/status.h"

namespace mainstay::profile {

class CpuSampler {
 public:
  struct Recording;

  // Returns FailedPrecondition while another sampler exists.
  static StatusOr<std::unique_ptr<CpuSampler>> Start();
  ~CpuSampler();

  // Stops sampling and returns the profile in pprof's format. Reads the program's files.
  std::string Finish(std::chrono::nanoseconds duration);

 private:
  CpuSampler();

  const std::unique_ptr<Recording> recording_;
};

}  // namespace mainstay::profile
