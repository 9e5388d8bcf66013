// Creates the client and metrics listeners from the --listen-*-urls and TLS flags.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/config/config.h"
#include "net/server/server.h"

namespace mainstay::cmd::main {

// The names under which net::TlsMonitor tracks a member's three sets of TLS files: for serving
// clients, for serving peers, and for connecting to peers.
inline constexpr char kClientRole[] = "client";  // Also used by the metrics port.
inline constexpr char kPeerRole[] = "peer";
inline constexpr char kPeerDialRole[] = "peer-dial";

// Returns the options of a listener with the TLS flags `tls`, which are those of the client port or
// of the peer port. As in etcd, setting a CA file makes client certificates mandatory.
net::TlsOptions ServerTls(const Config& config, const TlsConfig& tls);
// Returns the TLS context of the client port, or null if no URL uses TLS. `monitor` watches the
// certificate and key files for changes. With --auto-tls, this function first creates a self-signed
// certificate.
StatusOr<std::unique_ptr<net::TlsContext>> ClientTls(const Config& config,
                                                     net::TlsMonitor& monitor);
// Returns, in `cert_file` and `key_file`, the paths of the self-signed certificate and key for
// --auto-tls or --peer-auto-tls. If they do not exist yet, creates them in
// <data-dir>/fixtures/<side> for the hosts in `urls`.
Status MakeSelfSigned(const Config& config,
                      const std::string& side,
                      const std::vector<std::string>& urls,
                      std::string* cert_file,
                      std::string* key_file);

// The following functions bind listen URLs on `server`. The caller then adds the request handlers
// with net::Server::SetHandlers(). `tls` may be null if no URL uses https or unixs.

// Binds --listen-client-urls and --listen-client-http-urls.
Status ListenClients(const Config& config, net::TlsContext* tls, net::Server* server);
// Binds --listen-metrics-urls. `server` must not be the net::Server of the client URLs, because
// metrics are served before the member is ready for clients.
Status ListenMetrics(const Config& config, net::TlsContext* tls, net::Server* server);

}  // namespace mainstay::cmd::main
