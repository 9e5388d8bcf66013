// From listen URLs to listeners of the wire engine.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/main/config.h"
#include "net/server/server.h"

namespace mainstay::main {

// The roles under which the TLS monitor knows a member's three sets of files.
inline constexpr char kClientRole[] = "client";  // also the metrics and migration ports
inline constexpr char kPeerRole[] = "peer";
inline constexpr char kPeerDialRole[] = "peer-dial";

// The TLS settings of the client port, watched by `monitor`; null when no URL needs them. Makes the
// self-signed pair for --auto-tls.
StatusOr<std::unique_ptr<net::TlsContext>> ClientTls(const Config& config,
                                                     net::TlsMonitor& monitor);
// The self-signed pair of --auto-tls and --peer-auto-tls, <data-dir>/fixtures/<side>: made for the
// hosts of `urls` if it is not there yet.
Status MakeSelfSigned(const Config& config,
                      const std::string& side,
                      const std::vector<std::string>& urls,
                      std::string* cert_file,
                      std::string* key_file);

// The following functions bind URLs. The caller adds the handlers with net::Server::SetHandlers().
// `tls` may be null when no URL is https or unixs.

// Binds every client and client-HTTP URL.
Status ListenClients(const Config& config, net::TlsContext* tls, net::Server* server);
// Binds the metrics URLs on a server of their own, which answers before the member is ready.
Status ListenMetrics(const Config& config, net::TlsContext* tls, net::Server* server);
// Binds the migration URLs, which serve gRPC only.
Status ListenMigration(const Config& config, net::TlsContext* tls, net::Server* server);

}  // namespace mainstay::main
