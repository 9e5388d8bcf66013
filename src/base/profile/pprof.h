// Writes stacks of this process in pprof's format, with the names of their functions.
//
// Threads  Any. EncodePprof() reads the program's files.
// Sources  google/pprof: proto/profile.proto.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

namespace mainstay::profile {

struct StackSample {
  std::vector<uintptr_t> addresses;  // innermost first; each lies inside its instruction
  int64_t count = 0;
  int64_t amount = 0;
  std::string thread{};
};

struct StackProfile {
  std::string count_type, amount_type, amount_unit;
  int64_t period = 0;  // the amount between two samples
  std::chrono::nanoseconds duration{0};
  std::vector<StackSample> samples{};
  // pprof hides the functions that match this regular expression, and all that they call.
  std::string hidden_frames{};
  std::string comment{};
};

// The result is not compressed.
std::string EncodePprof(const StackProfile& profile);

}  // namespace mainstay::profile
