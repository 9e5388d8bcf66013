// Limits of etcd that Mainstay enforces before a request enters the Raft log. An etcd member exits at
// an entry that exceeds them, and etcd cannot use a snapshot that holds the result. They are not
// checked when an entry is applied, because older members would apply it differently.
//
// Threads  CheckEtcdLimits() is pure and thread-safe.
#pragma once

#include <cstddef>
#include <string_view>

#include "base/common/error.h"
#include "member/request/request_kinds.h"

namespace mainstay::server {

// The maximum length of a user or role name. etcd uses the name as a bbolt key, and this is bbolt's
// limit on the size of a key.
inline constexpr size_t kAuthNameBytesMax = 32768;

// Returns kNameTooLong if the encoded `request` creates a user or role that etcd cannot store, and
// otherwise kOk.
Error CheckEtcdLimits(RequestKind kind, std::string_view request);

}  // namespace mainstay::server
