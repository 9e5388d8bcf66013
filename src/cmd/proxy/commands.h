// The commands `gateway start` and `grpc-proxy start`, with etcd's flags.
//
// Ownership  A proxy stores nothing, so it has no orderly stop: once started, its parts live until
//            SIGTERM or SIGINT ends the process.
#pragma once

#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/cli/command.h"

namespace mainstay::proxy {

cli::Command ProxyRoot();

// What both proxies get from their command line.
struct ProxySetup {
  const cli::FlagSet& flags;
  std::vector<std::string> endpoints;  // from SRV records or --endpoints; not empty
  size_t descriptors_max;              // for connections
  // Called when the proxy listens. It does not return.
  void (*serve)();
};

// These return only if the proxy cannot start.
Status RunTcpGateway(const ProxySetup& setup);
Status RunGrpcProxy(const ProxySetup& setup);

}  // namespace mainstay::proxy
