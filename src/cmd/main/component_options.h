// Derives the options of the member, the RPC services and the listeners from the Config.
#pragma once

#include <cstddef>

#include "cmd/config/config.h"

namespace mainstay::cmd::main {

// Returns the budgets for the resources of this process. Flags take precedence.
Budgets BudgetsOf(const Config& config);
// Returns the options of the member, except for its bootstrap and authentication token settings.
member::Options ServerOptions(const Config& config);
// Returns the options of the gRPC services.
api::ServicesOptions RpcOptions(const Config& config);

// Returns the options of the client listeners.
net::ServerOptions NetOptions(const Config& config, net::ConnectionLimit& connections);
// Returns the options of the listener for --listen-metrics-urls.
net::ServerOptions MetricsNetOptions(const Config& config, net::ConnectionLimit& connections);
// Returns when the member's ports close connections for lack of memory.
net::Shedding SheddingOf(const Budgets& budgets);

}  // namespace mainstay::cmd::main
