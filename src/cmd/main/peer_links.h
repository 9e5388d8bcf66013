// From the peer flags to the links between members.
//
// Errors   As etcd words them: an address in use, a certificate that cannot be read.
#pragma once

#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/main/config.h"
#include "member/transport/network.h"
#include "net/tls/tls.h"

namespace mainstay::main {

// Makes the self-signed pair for --peer-auto-tls.
StatusOr<transport::NetworkOptions> PeerNetworkOptions(const Config& config);

// The TLS settings for dialling the discovery cluster.
net::ClientTlsOptions DiscoveryTls(const Config& config);

}  // namespace mainstay::main
