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
  // Innermost frame first. A caller's address points into its call instruction, not after it.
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
  // pprof hides the functions that match this regular expression, and all that they call.
  std::string hidden_frames{};
  std::string comment{};
};

// Returns `profile` as a serialized, uncompressed perftools.profiles.Profile message.
std::string EncodePprof(const StackProfile& profile);

}  // namespace mainstay::profile
