// transport::Network: the links between members over the machine's network, as etcd's rafthttp
// speaks: HTTP/1.1 on the peer port, with or without TLS.
//
// Role        main binds it before the member exists and hands it to server::Member as its Peers.
//             docs/peer-protocol.md says what goes over which connection.
// Threads     As Peers says. All links live on one event loop, "peer": load of clients never delays
//             a heartbeat. Host is called there and never blocks it.
// Ownership   Borrows what NetworkParams names; all of it outlives the Network. Destruction stops.
// Errors      A listen URL that cannot be bound, a certificate that cannot be read: NewNetwork()'s
//             Status, in etcd's words. Later errors concern one link and are logged.
// Limits      NetworkOptions; links.h for what no flag sets.
#pragma once

#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/semver.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "member/transport/peers.h"
#include "net/io/connection_limit.h"
#include "net/tls/tls.h"

namespace mainstay::transport {

struct NetworkOptions {
  std::vector<std::string> listen_urls{};     // --listen-peer-urls; http(s) or unix(s)
  std::vector<std::string> advertise_urls{};  // --initial-advertise-peer-urls: told to others
  std::string version = kEtcdVersion;         // X-Server-Version; strict semver

  // For listen URLs that are https: the peer certificate, --peer-client-cert-auth and its CA file,
  // CRL, allow-lists (etcd's peer port requires client certificates when a CA file is set).
  std::optional<net::TlsOptions> server_tls{};
  // Refuse clients whose certificate does not name the address that they come from
  // (--peer-skip-client-san-verification turns it off). Only with client certificates.
  bool check_client_san = true;
  // For peer URLs that are https.
  net::ClientTlsOptions client_tls{};

  std::chrono::nanoseconds election_timeout =
      std::chrono::seconds(1);                                       // a dead link is noticed in it
  std::chrono::nanoseconds read_timeout = std::chrono::seconds(5);   // --raft-read-timeout
  std::chrono::nanoseconds write_timeout = std::chrono::seconds(5);  // --raft-write-timeout
  bool reuse_port = false;                                           // --socket-reuse-port
  size_t queue_bytes_max = 64 << 20;            // messages that wait for one peer; more are dropped
  size_t memory_bytes_max = 256 << 20;          // for the requests on the peer port
  net::ConnectionLimit* connections = nullptr;  // outlives the network; null means no limit
};

struct NetworkParams {
  Clock& clock;
  WorkPool& pool;  // disk work of snapshots on their way
  MetricRegistry& metrics;
  FileSystem& files;
};

class Network : public Peers {
 public:
  // Ports of the listeners, in the order of listen_urls; 0 for unix sockets.
  virtual std::vector<int> ports() const = 0;
};

// Binds and listens: from here on connections wait in the kernel; Start() lets them in.
StatusOr<std::unique_ptr<Network>> NewNetwork(NetworkOptions options, NetworkParams params);

struct UrlResponse {
  CallResponse answer{};
  ClusterId cluster{};  // X-Etcd-Cluster-ID; 0 without one
};
// One request to the server at `url` ("https://10.0.0.1:2380"), for the time before there
// is a member (GET /members, GET /version). Blocks up to `timeout`; any thread. Any HTTP status is
// an answer. Unavailable: not reached; DeadlineExceeded; InvalidArgument: no such URL or bad files.
StatusOr<UrlResponse> CallUrl(const std::string& url,
                            const Call& call,
                            const net::ClientTlsOptions& tls,
                            std::chrono::nanoseconds timeout);

}  // namespace mainstay::transport
