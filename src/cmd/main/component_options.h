// Derives the options of the member, the RPC services and the listeners from the Config.
#pragma once

#include <cstddef>

#include "cmd/config/config.h"

namespace mainstay::main {

// Returns the options of the member, except for its bootstrap and authentication token settings.
server::Options ServerOptions(const Config& config);
// Returns the options of the gRPC services.
rpc::ServicesOptions RpcOptions(const Config& config);

// Returns the memory budget of a listener in bytes: `wanted`, but at least 16 times the maximum
// request size. That minimum lets several requests of the maximum size fit at once, even in their
// larger JSON form.
size_t MemoryBudgetBytes(const Config& config, size_t wanted);
// Returns the options of a client listener that has `loops` event loops.
net::ServerOptions NetOptions(const Config& config, int loops, net::ConnectionLimit& connections);
// Returns the options of the listener for --listen-metrics-urls.
net::ServerOptions MetricsNetOptions(const Config& config, net::ConnectionLimit& connections);

}  // namespace mainstay::main
