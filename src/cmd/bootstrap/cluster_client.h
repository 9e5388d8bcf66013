// Sends gRPC requests to the client URLs of a Mainstay or etcd cluster, for discovery and --join.
// gRPC is the only protocol that every client URL serves.
//
// Threads     Call() blocks the caller's thread.
// Errors      Every failure is Unavailable. EtcdErrorOf() returns the server's error.
#pragma once

#include <chrono>
#include <functional>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "net/client/grpc_call.h"

namespace google::protobuf {
class MessageLite;
}

namespace mainstay::cmd {

// A function that makes a gRPC call to a URL. In production it is net::CallGrpc() with suitable TLS
// options.
using GrpcCaller =
    std::function<StatusOr<std::string>(const std::string& url, const net::GrpcRequest& request)>;

struct ClusterClient {
  GrpcCaller call_grpc;
  std::vector<std::string> endpoints;  // The client URLs to try, in order.
  std::string user, password;          // Empty if the cluster needs no login.
  std::chrono::nanoseconds timeout;    // The limit for each gRPC call.

  // Sends `request` to `method`, such as "KV/Put", and stores the first successful response. If
  // `user` is set, it logs in before every request, so expired tokens need no handling.
  Status Call(const std::string& method,
              const google::protobuf::MessageLite& request,
              google::protobuf::MessageLite* response) const;
};

}  // namespace mainstay::cmd
