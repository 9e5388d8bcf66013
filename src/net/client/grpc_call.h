// Makes one unary gRPC call and blocks until it has ended. The server uses this function instead
// of the gRPC library, to join a cluster and to export spans (decisions D113 and D116).
//
// Role        The call runs on net::Client, so it checks certificates by the same rules as the
//             connections between members.
// Threads     CallGrpc() is thread-safe. It blocks, so it must not run on an event loop.
// Limits      Each call opens its own connection. A response may have 4 MiB.
// Sources     grpc/grpc: doc/PROTOCOL-HTTP2.md.
#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "net/http/url.h"
#include "net/tls/tls.h"

namespace mainstay::net {

struct GrpcRequest {
  std::string method;   // In the form "/package.Service/Method".
  std::string message;  // The encoded request.
  std::string token{};  // etcd's login token, or empty.
  // The time limit for the whole call, including the name lookup. The server learns it too.
  std::chrono::nanoseconds timeout{0};
};

// Part of the error message if the server has accepted the connection, but has closed it or has
// responded in another protocol.
inline constexpr std::string_view kNoGrpcResponse = "the server sent no gRPC response";

// Sends `request` to the server at `url`, and returns the encoded response. `tls` applies to https
// and unixs URLs, and its files are read for each call.
//
// Returns the status with which the server has ended the call, if that is an error. Returns
// DeadlineExceeded after the timeout, Unavailable if no gRPC response arrives for another reason,
// and the error of NewTlsDialer() if a TLS file is unusable.
StatusOr<std::string> CallGrpc(const Url& url,
                               const GrpcRequest& request,
                               const ClientTlsOptions& tls = {});

}  // namespace mainstay::net
