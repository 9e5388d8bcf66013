// The one table of client errors: the gRPC code and the exact text of every Error.
//
// etcd's clients map errors by text (its Go client keeps a table of them), so the text is the
// contract; the code drives retries.
//
// Threads     Pure functions; any.
// Sources     etcd: api/v3rpc/rpctypes/error.go.
#pragma once

#include <string_view>

#include "api/rpc/status.h"
#include "base/common/error.h"
#include "base/common/status.h"

namespace mainstay::rpc {

Code ErrorCode(Error error);
// Empty for kOk.
std::string_view ErrorText(Error error);
GrpcStatus ToStatus(Error error);
// Returns what a client is told when reading the store has failed with `cause`. A disk error or a
// checksum mismatch is Unavailable, which clients retry. Anything else is Error::kInternal.
GrpcStatus ReadFailureStatus(const absl::Status& cause);

}  // namespace mainstay::rpc
