// Converts errors to the final status of a call.
//
// Threads     All functions are thread-safe.
#pragma once

#include <string_view>

#include "api/rpc/status.h"
#include "base/common/error_table.h"
#include "base/common/status.h"

namespace mainstay::api {

// Returns the status code and the message of `error`.
GrpcStatus ToStatus(Error error);
// Returns the message of `status` if it is the message of an Error, and otherwise an empty string.
// Other messages can quote the request, including its values and passwords.
std::string_view FixedErrorText(const GrpcStatus& status);
// Returns the status for a client whose read from the store failed with `cause`. A transient disk
// error or a checksum mismatch becomes Unavailable, which clients retry. Any other cause becomes
// Error::kInternal.
GrpcStatus ReadFailureStatus(const absl::Status& cause);

}  // namespace mainstay::api
