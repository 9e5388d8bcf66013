// Sends client requests to the JSON gateway of a Mainstay or etcd cluster. Discovery and --join use
// the gateway because the server binary has no gRPC client.
//
// Threads     Call() blocks the caller's thread.
// Errors      Every failure is Unavailable. EtcdErrorOf() returns the server's error.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/bootstrap/running_cluster.h"

namespace google::protobuf {
class Message;
}

namespace mainstay::cmd {

struct GatewayClient {
  UrlCaller call_url;
  std::vector<std::string> endpoints;  // The client URLs to try, in order.
  std::string user, password;          // Empty if the cluster needs no login.
  std::chrono::nanoseconds timeout;    // The limit for each HTTP request.

  // Sends `request` to `path`, such as "/v3/kv/put", and stores the first successful response. If
  // `user` is set, it logs in before every request, so expired tokens need no handling.
  Status Call(const std::string& path,
              const google::protobuf::Message& request,
              google::protobuf::Message* response) const;
};

}  // namespace mainstay::cmd
