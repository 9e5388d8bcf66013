// Rejects requests that Mainstay could store but that exceed one of etcd's limits. Such a request
// would crash any etcd member in the same cluster, and would make snapshots unreadable for etcd.
//
// The check runs before a request is proposed, and not when it is applied. etcd members
// lack the check, so rejecting a request at apply time would make the members diverge.
//
// Threads  CheckEtcdLimits() is pure and thread-safe.
#pragma once

#include <cstddef>
#include <string_view>

#include "base/common/error.h"
#include "member/request/request_kinds.h"

namespace mainstay::member {

// The maximum length of a user or role name. etcd uses the name as a bbolt key, and this is bbolt's
// limit on the size of a key.
inline constexpr size_t kAuthNameBytesMax = 32768;

// Returns kNameTooLong if the encoded `request` creates a user or role that etcd cannot store, and
// otherwise kOk.
Error CheckEtcdLimits(RequestKind kind, std::string_view request);

}  // namespace mainstay::member
