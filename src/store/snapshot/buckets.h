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

// Returns true for the entry of an alarm of type 1001 (see member/request/alarms.h). Its key is an
// AlarmMember, which ends with the type.
inline bool IsPrivateAlarm(std::string_view bucket, std::string_view key) {
  return bucket == "alarm" && key.ends_with("\x10\xE9\x07");
}

}  // namespace mainstay::snapshot
