// net::Server: listeners, and the loops that serve their connections.
//
// Role        main binds the listeners, starts the loops, and accepts once the member is ready.
// Threads     The owner's, except for SendAway(). Connections live on the loops.
// Errors      A bind error names the address. After EMFILE a listener pauses and resumes by itself.
// Limits      ServerOptions.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "net/http/http.h"
#include "net/io/address_check.h"
#include "net/io/connection_limit.h"
#include "net/io/loop.h"
#include "net/tls/tls.h"

namespace mainstay::net {

struct ServerOptions {
  int loops = 2;
  uint32_t max_concurrent_streams = UINT32_MAX;
  // Shared by all servers of the process, and outlives them. Null means no limit.
  ConnectionLimit* connections = nullptr;
  ConnectionKind kind = ConnectionKind::kClient;
  size_t connections_per_client_max = 0;  // from one IP address; 0: no such limit
  size_t header_bytes_max = 64 << 10;     // of one request
  size_t body_bytes_max = 512 << 20;      // of one HTTP request outside gRPC
  // With so much queued for a socket, its input waits.
  size_t output_bytes_max = 4 << 20;
  // For all connections together; one may use half (net/io/memory_budget.h).
  size_t memory_bytes_max = 512 << 20;
  // From accepting a connection to its first byte of HTTP.
  std::chrono::nanoseconds handshake_timeout = std::chrono::seconds(10);
  // For a whole head, and for silence in the middle of an HTTP/1.1 message.
  std::chrono::nanoseconds header_timeout = std::chrono::seconds(30);
  // Between HTTP/1.1 requests. With 0, only TCP keep-alive ends an idle connection.
  std::chrono::nanoseconds idle_timeout{0};
  std::chrono::nanoseconds ping_min_interval = std::chrono::seconds(5);  // 0: any
  std::chrono::nanoseconds keepalive_interval = std::chrono::hours(2);   // 0: none
  std::chrono::nanoseconds keepalive_timeout = std::chrono::seconds(20);
  bool reuse_port = false;
  // What we sent must be acknowledged by the other kernel within this time; 0: the system's rule.
  std::chrono::nanoseconds unacked_timeout{0};
  std::string name = "client";  // of the endpoint, in logs
  std::string loop_name{};      // of the only loop's thread; empty: "loop-N"
};

enum class Protocols : uint8_t { kAll, kGrpcOnly, kHttpOnly };

struct ListenerOptions {
  std::string address;  // "127.0.0.1:2379", "[::1]:0"; for unix sockets the path
  bool unix_socket = false;
  bool plaintext = true;                  // both: the first byte decides
  TlsContext* tls = nullptr;              // outlives the server; null: plaintext only
  AddressCheck* address_check = nullptr;  // of client certificates; outlives the server; null: none
  Protocols protocols = Protocols::kAll;
  Handler* grpc = nullptr;  // for application/grpc over HTTP/2
  Handler* http = nullptr;  // for everything else
};

class Server {
 public:
  Server(ServerOptions options, Clock& clock);
  ~Server();
  // Registers the mainstay_network_* metrics, labelled with ServerOptions::name.
  void AddMetrics(MetricRegistry& registry);
  // Binds and listens; connections queue in the kernel until Accept().
  Status Listen(ListenerOptions listener);
  // Gives all listeners their handlers, for an owner that binds before its handlers exist. An
  // HTTP-only listener does not get `grpc`. REQUIRES: neither Hold() nor Accept() was called.
  void SetHandlers(Handler* grpc, Handler* http);
  // Ports of the listeners, in the order of Listen(); 0 for unix sockets.
  std::vector<int> ports() const;
  // Starts the loops. Makes the process ignore SIGPIPE.
  Status Start();
  // Until Accept(), no request is read: connections queue in the kernel, and once in each `period`
  // they are turned away with GOAWAY or status 503. To gRPC that is no failure, so its clients queue
  // again at once instead of backing off for up to two minutes, and Accept() finds them waiting.
  void Hold(std::chrono::nanoseconds period);
  // As Hold(), but each connection is served after it has queued, and is sent away with its first
  // request. A client that balances over several servers is thus rarely connected to this one, and
  // a client that wants this one gets a response.
  void Trickle(std::chrono::nanoseconds period);
  // Lets connections in on all listeners.
  void Accept();
  // Tells the present clients to take another server: GOAWAY, or "connection: close". What they
  // have begun goes on, and who comes back is served. Any thread.
  void SendAway();
  // No new connections; GOAWAY to the present ones; returns when all are gone or `timeout` is
  // over, then cuts them.
  void Shutdown(std::chrono::nanoseconds timeout);
  const std::vector<std::unique_ptr<Loop>>& loops() const;
  size_t connection_count() const;

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace mainstay::net
