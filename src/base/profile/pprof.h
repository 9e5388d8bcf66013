// Encodes stack samples of this process as a pprof profile, including function names.
//
// Threads     EncodePprof() is thread-safe. It reads the binary and its shared libraries from disk
//             to find function names.
// Sources     google/pprof: proto/profile.proto.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

namespace mainstay::profile {

struct StackSample {
  // The code addresses of the stack frames, innermost first. For a calling frame, this is the
  // return address minus 1, so that it lies within the call instruction.
  std::vector<uintptr_t> addresses;
  int64_t count = 0;
  int64_t amount = 0;
  std::string thread{};
};

struct StackProfile {
  std::string count_type, amount_type, amount_unit;
  int64_t period = 0;  // The sampling interval, in `amount_unit`.
  std::chrono::nanoseconds duration{0};
  std::vector<StackSample> samples{};
  // A regular expression for function names. pprof hides each matching stack frame and all frames
  // called from it.
  std::string hidden_frames{};
  std::string comment{};
};

// Returns `profile` as a serialized, uncompressed perftools.profiles.Profile message.
std::string EncodePprof(const StackProfile& profile);

}  // namespace mainstay::profile
