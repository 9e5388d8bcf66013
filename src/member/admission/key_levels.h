// The levels of a key are the prefixes by which the space rules tell a flood from its neighbors.
// Space is charged to every level of a written key. A flood in "/registry/configmaps/a/" then
// weighs most on its own namespace, less on other ConfigMaps, and least on pods.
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
  // Three directories reach a Kubernetes namespace, as in "/registry/pods/default/". The last
  // directory covers deeper layouts. Each level costs the raft thread a lookup, so a client must
  // not be able to add levels or to make them arbitrarily long.
  constexpr size_t kLeadingDirectories = 3;
  key = key.substr(0, kGroupPrefixBytesMax);
  absl::InlinedVector<std::string_view, 5> levels;
  // The loop skips the directory "/", which tells no keys apart.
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
