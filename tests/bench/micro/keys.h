// Test data for the microbenchmarks: keys in the style of a kube-apiserver, and random values.
#pragma once

#include <cstdint>
#include <string>

#include "fmt/format.h"

#include "base/env/random.h"

namespace mainstay::bench {

// Returns key number `i`, which looks like the key of a Kubernetes pod.
inline std::string ObjectKey(uint64_t i) {
  return fmt::format("/registry/pods/namespace-{:03}/pod-{:08}", i % 100, i);
}

// Returns `bytes` pseudorandom lowercase letters. The result is the same on every call.
inline std::string RandomText(size_t bytes) {
  SeededRandom random(7);
  std::string out(bytes, ' ');
  for (char& c : out) {
    c = static_cast<char>('a' + random.Below(26));
  }
  return out;
}

}  // namespace mainstay::bench
