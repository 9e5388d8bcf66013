// Diagnostic functions that mainstayctl uses to explain why a call failed. They are not part of the
// public client API.
//
// Threads     All functions are thread-safe.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "base/common/status.h"
#include "mainstay/client.h"

namespace mainstay::client {

// Describes how the client reaches an endpoint.
struct EndpointRoute {
  std::string url;  // The endpoint's URL, with the default scheme and host filled in.
  std::optional<std::string> proxy;  // The host:port of the HTTP proxy, if a proxy is used.
};
// Returns how a client with `options` connects to `endpoint`.
EndpointRoute RouteTo(const Options& options, const std::string& endpoint);

// Sends one Status request to `endpoint` over a new connection, without an auth token and without
// retries. If the connection fails, returns Unavailable with gRPC's description of the failure.
//
// The request has etcd's require-leader metadata, which a member checks before authentication. So
// the probe detects a missing leader ("etcdserver: no leader") even if authentication is on.
StatusOr<pb::StatusResponse> ProbeEndpoint(const Options& options,
                                           const std::string& endpoint,
                                           std::chrono::nanoseconds timeout);

}  // namespace mainstay::client
