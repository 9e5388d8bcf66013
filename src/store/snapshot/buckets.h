// The names of the buckets in an etcd 3.7 database, in the sorted order in which bbolt stores them.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace mainstay::snapshot {

inline constexpr std::array<std::string_view, 10> kBuckets = {
    "alarm", "auth",  "authRoles", "authUsers",       "cluster",
    "key",   "lease", "members",   "members_removed", "meta"};

inline bool IsBucket(std::string_view name) {
  return std::find(kBuckets.begin(), kBuckets.end(), name) != kBuckets.end();
}

}  // namespace mainstay::snapshot
