// What mainstayctl needs from the client library to explain a failed call. Internal.
//
// Threads  Any.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "base/common/status.h"
#include "mainstay/client.h"

namespace mainstay::client {

struct EndpointRoute {
  std::string url;                   // with the scheme that is in effect, and a host
  std::optional<std::string> proxy;  // host:port of the HTTP proxy, if one is used
};
// Returns how a client with `options` connects to `endpoint`.
EndpointRoute RouteTo(const Options& options, const std::string& endpoint);

// Sends one Status request over a new connection, without a token and without retries. The request
// requires a leader, so a member without one fails it with "etcdserver: no leader" even if
// authentication is on. A connection that fails gives Unavailable with gRPC's reason.
StatusOr<pb::StatusResponse> ProbeEndpoint(const Options& options,
                                           const std::string& endpoint,
                                           std::chrono::nanoseconds timeout);

}  // namespace mainstay::client
