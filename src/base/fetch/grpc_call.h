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

namespace mainstay::fetch {

// Sends the encoded message `request` to `url`, which has the form http://HOST:PORT/SERVICE/METHOD,
// and returns the encoded response. Connects to the path `unix_socket` unless that is empty.
//
// Returns Unavailable if the connection fails or `timeout` passes. Otherwise, an error is the
// status with which the server has ended the call. With libcurl 7.88, that status can become
// Unavailable if the server has not read the whole request.
StatusOr<std::string> CallGrpc(const std::string& url,
                               const std::string& unix_socket,
                               std::string_view request,
                               std::chrono::milliseconds timeout);

}  // namespace mainstay::fetch
