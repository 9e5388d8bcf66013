// Converts the peer flags to the options of the peer transport, and the TLS flags for discovery and
// --join to client options.
#pragma once

#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/bootstrap/cluster_client.h"
#include "cmd/bootstrap/running_cluster.h"
#include "cmd/config/config.h"
#include "member/transport/network.h"
#include "net/tls/tls.h"

namespace mainstay::cmd::main {

// Returns the options of the peer transport. With --peer-auto-tls, creates a self-signed
// certificate first. Fails, with etcd's text, if a TLS listen URL has no certificate.
StatusOr<transport::NetworkOptions> PeerNetworkOptions(const Config& config);

// Returns the TLS options for connecting to the discovery cluster.
net::ClientTlsOptions DiscoveryTls(const Config& config);

// Returns the TLS options with which --join connects to the client ports of other members.
net::ClientTlsOptions JoinTls(const Config& config);

// Returns a function that sends one HTTP request to a URL, using the TLS options `tls`.
// It connects from `source_ip`, unless that is empty.
UrlCaller UrlCallerWith(net::ClientTlsOptions tls, std::string source_ip = {});

// Returns a function that makes one gRPC call to a URL, using the TLS options `tls`.
GrpcCaller GrpcCallerWith(net::ClientTlsOptions tls);

}  // namespace mainstay::cmd::main
