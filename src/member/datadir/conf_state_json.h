// Converts a Raft configuration to and from the JSON that etcd 3.7.1 stores in bucket "meta" under
// the key "confState". Empty lists are omitted, and "auto_leave" is always false.
#pragma once

#include <string>
#include <string_view>

#include "base/common/status.h"
#include "raft/types.h"

namespace mainstay::member {

inline constexpr std::string_view kMetaBucket = "meta";
inline constexpr std::string_view kConfStateKey = "confState";
// Holds ConfState::places, in the form of raft::PlacesToJson().
inline constexpr std::string_view kPlacesKey = "mainstayPlaces";
inline constexpr std::string_view kStorageVersionKey = "storageVersion";

// Returns `state` as JSON.
std::string ConfStateToJson(const raft::ConfState& state);
// Parses the JSON that ConfStateToJson() or etcd wrote. Returns DataLoss if the JSON is malformed
// or has an unknown field. Ignoring an unknown field would be unsafe, because the field could list
// more voters.
StatusOr<raft::ConfState> ConfStateFromJson(std::string_view json);

}  // namespace mainstay::member
