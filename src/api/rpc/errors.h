// Maps each Error to the gRPC status code and the exact message that clients receive.
//
// etcd's Go client identifies errors by their message, so the messages must match etcd's byte for
// byte. Clients use the status code to decide whether to retry.
//
// Threads     All functions are thread-safe.
// Sources     etcd: api/v3rpc/rpctypes/error.go.
#pragma once

#include <string_view>

#include "api/rpc/status.h"
#include "base/common/error.h"
#include "base/common/status.h"

namespace mainstay::rpc {

// Returns the gRPC status code of `error`.
Code ErrorCode(Error error);
// Returns the message of `error`, which is empty for kOk.
std::string_view ErrorText(Error error);
// Returns the status code and the message of `error` together.
GrpcStatus ToStatus(Error error);
// Returns the message of `status` if it is the message of an Error, and otherwise an empty string.
// Other messages can quote the request, including its values and passwords.
std::string_view FixedErrorText(const GrpcStatus& status);
// Returns the status for a client whose read from the store failed with `cause`. A transient disk
// error or a checksum mismatch becomes Unavailable, which clients retry. Any other cause becomes
// Error::kInternal.
GrpcStatus ReadFailureStatus(const absl::Status& cause);

}  // namespace mainstay::rpc
