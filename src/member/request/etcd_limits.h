// Rejects requests that exceed a limit of etcd, although Mainstay itself could store them. An etcd
// member in the same cluster would exit when it applied such a request, and etcd could not load a
// snapshot that contains the result.
//
// The check runs before a request is proposed. It does not run when an entry is applied, because
// older Mainstay members lack the check and their state would then differ.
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
