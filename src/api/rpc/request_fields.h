// The limit on the complexity of a request, which gRPC and the JSON gateway share.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/wire/schema.h"

namespace mainstay::api {

// Returns the maximum number of protobuf fields in one request. The limit leaves space for a
// transaction with `txn_ops_max` entries in each of its three lists, and 16 fields per entry.
inline size_t RequestFieldsMax(size_t txn_ops_max) {
  return std::max(wire::kRequestFieldsMax, 3 * 16 * std::min<size_t>(txn_ops_max, UINT32_MAX));
}

}  // namespace mainstay::api
