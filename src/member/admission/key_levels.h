// The levels of a key are the prefixes by which the space rules tell a flood from its neighbors.
//
// Threads     All functions are thread-safe.
#pragma once

#include <algorithm>
#include <string_view>

#include "absl/container/inlined_vector.h"

#include "member/space/prefix_usage.h"

namespace mainstay::member {

// Returns the key's first three directories, its last directory and the key itself, without
// repetitions. For "/a/b/c", these are "/a/", "/a/b/" and "/a/b/c". They point into `key`.
inline absl::InlinedVector<std::string_view, 5> LevelsOf(std::string_view key) {
  constexpr size_t kLeadingDirectories = 3;
  key = key.substr(0, kGroupPrefixBytesMax);
  absl::InlinedVector<std::string_view, 5> levels;
  for (size_t end = 2; end < key.size(); ++end) {
    if (key[end - 1] == '/') {
      levels.resize(std::min(levels.size(), kLeadingDirectories));
      levels.push_back(key.substr(0, end));
    }
  }
  levels.push_back(key);
  return levels;
}

}  // namespace mainstay::member
