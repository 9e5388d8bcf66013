// net::Client is an asynchronous HTTP client that runs on an event loop. A member uses it to reach
// its peers over HTTP/1.1, and to connect a GrpcChannel (grpc_channel.h).
//
// Role        The client resolves the host name in the background, connects (net/io/dial.h),
//             performs the TLS handshake, and sends the request. It streams the response to a
//             ResponseSink, so a response may be of unlimited length.
// Threads     Create, use and destroy all objects on the loop's thread.
// Ownership   The caller owns each Exchange (one request and its response), and must destroy it
//             before the Client. Destroying an Exchange cancels it, and its sink gets no further
//             calls.
// Errors      ResponseSink::OnEnd() reports why an exchange ended. It distinguishes a refused
//             connection (the server is down) from a timeout (the server may be alive).
// Limits      ClientOptions has the timeouts. The client does not limit the request bytes that wait
//             for a slow server, so the caller must watch Exchange::unsent_bytes().
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/buffer.h"
#include "net/http/http.h"
#include "net/http/url.h"
#include "net/io/dial.h"
#include "net/io/dial_backoff.h"
#include "net/io/loop.h"
#include "net/io/loop_timer.h"
#include "net/io/resolver.h"
#include "net/tls/tls.h"

namespace mainstay::net {

struct ClientOptions {
  TlsDialer* tls = nullptr;  // Required for https URLs. Must outlive the client.
  // The time limit for establishing a TCP connection. If a host has several IP addresses, each
  // address gets this much time.
  std::chrono::nanoseconds dial_timeout = std::chrono::seconds(2);
  std::chrono::nanoseconds redial_interval{0};  // See DialOptions::redial_interval.
  // The time limit for the TLS handshake.
  std::chrono::nanoseconds handshake_timeout = std::chrono::seconds(5);
  // If true, ClientRequest::timeout begins anew when the TCP connection is established, and again
  // after the TLS handshake. A silent server then takes no longer to fail, but a distant one gets
  // the time for its round trips.
  bool timeout_per_step = false;
  // Only a GET reuses a connection that has been idle for longer. etcd closes one after 5 seconds.
  std::chrono::nanoseconds idle_timeout = std::chrono::milliseconds(4500);
  size_t idle_max = 4;  // Maximum number of idle connections kept for each server.
  // Closes a connection if sent data stays unacknowledged for this long (TCP_USER_TIMEOUT). 0 keeps
  // the system default.
  std::chrono::nanoseconds unacked_timeout{0};
  std::string source_ip{};  // See DialOptions::source_ip.
};

struct ClientRequest {
  std::string method = "GET";
  std::string path = "/";
  // The request's header fields. The client adds Host and Content-Length.
  std::vector<std::pair<std::string, std::string>> headers{};
  BufferChain body{};
  // The total size of a streamed request body: `body` plus all bytes that Exchange::Write() will
  // add later. Leave it 0 if `body` is the whole body.
  uint64_t body_bytes = 0;
  // The time limit for sending the request and receiving the whole response.
  std::chrono::nanoseconds timeout = std::chrono::nanoseconds::max();
  // If true, the request may reuse an idle connection, and its connection is kept open for later
  // requests.
  bool reuse = false;
  // If true, the exchange only opens a connection for HTTP/2, and the caller speaks the protocol.
  // Exchange::Write() sends bytes as they are, and ResponseSink::OnBody() gets all that arrive. The
  // exchange lasts until the connection ends. Of the other fields, only `timeout` applies.
  bool http2 = false;
};

// Describes how an HTTP request ended.
struct Ended {
  enum class Kind : uint8_t {
    kComplete,  // The whole response has arrived.
    kRefused,   // Every address refused the connection.
    // Connecting failed for a reason other than a refusal, such as a DNS or TLS error.
    kNotReached,
    kLost,         // The connection broke after it was established.
    kTimeout,      // ClientRequest::timeout expired.
    kBadResponse,  // The response was not valid HTTP.
  };
  Kind kind = Kind::kComplete;
  std::string reason{};
  bool ok() const { return kind == Kind::kComplete; }
  // Returns true if the request was never sent, so the server cannot have executed it.
  bool never_sent() const { return kind == Kind::kRefused || kind == Kind::kNotReached; }
};

// Receives the response to an HTTP request. Any of these callbacks may destroy the request's
// Exchange object.
class ResponseSink {
 public:
  virtual ~ResponseSink() = default;
  // Called when the status line and the header fields have arrived.
  virtual void OnHead(int status, const Headers& headers) = 0;
  // Called with each part of the body. `bytes` is valid only during the call.
  virtual void OnBody(std::string_view bytes) = 0;
  // Called when all request bytes queued so far have been written to the socket. A caller that
  // streams the request body can then pass the next part to Exchange::Write().
  virtual void OnDrained() {}
  // Called once when the request has succeeded or failed. This is the last callback.
  virtual void OnEnd(const Ended& ended) = 0;
};

class Client;

// One request and its response. Client::Start() creates it.
class Exchange {
 public:
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;
  ~Exchange();
  // Appends `bytes` to the request body. REQUIRES: The total size announced in
  // ClientRequest::body_bytes includes these bytes.
  void Write(const Buffer& bytes);
  // Returns the number of request bytes that the kernel has not accepted yet.
  size_t unsent_bytes() const;
  // Returns true while the request has a TCP connection, whose TLS handshake may be unfinished.
  bool connected() const { return connection_ != nullptr; }

 private:
  friend class Client;
  class Connection;
  Exchange(Client& client, Url url, ClientRequest request, ResponseSink& sink);
  void StartTimeout();
  // Called when the TCP connection is established, and when the TLS handshake has finished.
  void OnStepFinished();
  void Begin();
  void Connect();
  void OnDialed(const DialResult& result);
  void HandshakeFailed(int error, std::string reason);
  void End(Ended::Kind kind, std::string reason);

  Client& client_;
  const Url url_;
  ClientRequest request_;
  ResponseSink& sink_;
  Connection* connection_ = nullptr;
  uint64_t lookup_ = 0;
  std::vector<SocketAddress> addresses_;  // The addresses that have not accepted a connection yet.
  std::optional<Dial> dial_;
  std::string handshake_failure_;  // Why the last TLS handshake failed, or empty.
  LoopTimer deadline_;
  LoopTimer begin_;
};

class Client {
 public:
  Client(Loop& loop, ClientOptions options);
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;
  ~Client();
  // Starts sending `request` to `url`. The response is passed to `sink`, which must outlive the
  // returned Exchange. `sink` is never called before Start() returns.
  std::unique_ptr<Exchange> Start(Url url, ClientRequest request, ResponseSink& sink);
  // Clears the backoff for `url`, so that the next request connects immediately. The client backs
  // off after failures such as a rejected certificate. During a backoff, requests to the server
  // fail with kNotReached.
  void ResetBackoff(const Url& url) { backoff_.Reset(url.target()); }

 private:
  friend class Exchange;
  Loop& loop_;
  const ClientOptions options_;
  Resolver resolver_;
  DialBackoff backoff_;
  // Idle connections, keyed by Url::target().
  std::map<std::string, std::vector<Exchange::Connection*>> idle_;
  std::vector<Exchange::Connection*> all_;
};

}  // namespace mainstay::net
