// The commands of mainstay-proxy: `gateway start` and `grpc-proxy start`. They replace etcd's
// commands of the same names and take the same flags. See docs/operations/proxy.md.
//
// Ownership   A proxy has no persistent state, so it needs no graceful shutdown. Its objects live
//             until SIGTERM or SIGINT terminates the process.
#pragma once

#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/cli/command.h"

namespace mainstay::proxy {

// Returns the root command of mainstay-proxy, with both subcommands and their flags.
cli::Command ProxyRoot();

// The startup parameters that both proxies share.
struct ProxySetup {
  const cli::FlagSet& flags;
  std::vector<std::string> endpoints;  // From SRV records or --endpoints. Never empty.
  size_t descriptors_max;  // File descriptors available for connections.
  // The proxy calls this once it is listening. It notifies systemd and never returns.
  void (*serve)();
};

// Each of these functions runs one of the proxies. It returns only if the proxy fails to start.
Status RunTcpGateway(const ProxySetup& setup);
Status RunGrpcProxy(const ProxySetup& setup);

}  // namespace mainstay::proxy
