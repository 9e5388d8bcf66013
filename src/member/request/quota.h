// Estimates how much a request adds to the store, and checks the estimate against
// --quota-backend-bytes. This is etcd's form of the quota, which raises a stored NOSPACE alarm. A
// write with a cost above 0 is also what that alarm forbids. member/admission/admission.h says when
// this form applies.
//
// Threads     All functions are thread-safe.
// Sources     The costs are the same as in etcd, server/storage/quota.go.
#pragma once

#include <cstdint>
#include <string_view>

namespace mainstay::member {

// Returns the quota cost of a request in bytes. A Put costs 256 plus the size of its key and value,
// and a LeaseGrant costs 64. A Txn costs the sum of the puts in its more expensive branch,
// including nested transactions. Other requests and malformed requests cost 0. `kind` is a field
// number of InternalRaftRequest, and `request` is the encoded message.
uint64_t RequestCost(uint32_t kind, std::string_view request);

// Returns true if adding `cost` bytes to `used` would reach the quota. A request with cost 0 always
// fits, so that a full store can be emptied. A negative `quota` means no limit.
inline bool OverQuota(int64_t quota, int64_t used, uint64_t cost) {
  return quota >= 0 && cost > 0 &&
         static_cast<uint64_t>(used) + cost >= static_cast<uint64_t>(quota);
}

// Returns true if applying `request` to a store of `used` bytes would reach the quota. This is a
// faster form of OverQuota(quota, used, RequestCost(kind, request)): it decodes the request only if
// the store is close to the quota.
bool RequestOverQuota(int64_t quota, int64_t used, uint32_t kind, std::string_view request);

}  // namespace mainstay::member
