// Makes one unary gRPC call and blocks until it has ended. The server uses this function instead
// of the gRPC library to export spans (docs/internals/decisions/operations.md, D113).
//
// Threads     CallGrpc() is thread-safe. It blocks, so it must not run on an event loop.
// Limits      Each call opens its own connection, without TLS. A response may have 64 KiB.
// Sources     grpc/grpc: doc/PROTOCOL-HTTP2.md.
#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "net/http/url.h"

namespace mainstay::net {

// Sends the encoded message `request` to the method `path` of `server`, and returns the encoded
// response. `timeout` applies to each of the server's IP addresses, and does not cover the lookup
// of its host name.
//
// Returns Unavailable if the connection fails or `timeout` passes. Otherwise, an error is the
// status with which the server has ended the call.
StatusOr<std::string> CallGrpc(const Url& server,
                               std::string_view path,
                               std::string_view request,
                               std::chrono::milliseconds timeout);

}  // namespace mainstay::net
