// net::Client is an asynchronous HTTP/1.1 client that runs on an event loop. A member uses it to
// reach its peers and the backup target.
//
// Role        The client resolves the host name in the background, tries each address in turn,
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
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/buffer.h"
#include "net/http/http.h"
#include "net/http/url.h"
#include "net/io/backoff.h"
#include "net/io/loop.h"
#include "net/io/loop_timer.h"
#include "net/io/resolver.h"
#include "net/tls/tls.h"

namespace mainstay::net {

struct ClientOptions {
  TlsDialer* tls = nullptr;  // Required for https URLs. Must outlive the client.
  std::chrono::nanoseconds dial_timeout = std::chrono::seconds(2);  // Applies to each address.
  std::chrono::nanoseconds handshake_timeout = std::chrono::seconds(5);  // For the TLS handshake.
  // How long an idle connection is kept for reuse.
  std::chrono::nanoseconds idle_timeout = std::chrono::milliseconds(4500);
  size_t idle_max = 4;  // Maximum number of idle connections kept for each server.
  // Closes a connection if sent data stays unacknowledged for this long (TCP_USER_TIMEOUT). 0 keeps
  // the system default.
  std::chrono::nanoseconds unacked_timeout{0};
};

struct ClientRequest {
  std::string method = "GET";
  std::string path = "/";
  // The request's header fields. The client adds Host and Content-Length.
  std::vector<std::pair<std::string, std::string>> headers{};
  BufferChain body{};
  // The total size of the body, if Exchange::Write() will supply the rest of it. Otherwise 0.
  uint64_t body_bytes = 0;
  // The time limit for the whole exchange, up to the last byte of the response.
  std::chrono::nanoseconds timeout = std::chrono::nanoseconds::max();
  // Allows the request to use an idle connection, and keeps its connection open afterward.
  bool reuse = false;
};

// Describes how an exchange ended.
struct Ended {
  enum class Kind : uint8_t {
    kComplete,  // The whole response has arrived.
    kRefused,  // Every address refused the connection.
    kNotReached,  // No connection could be made, for another reason.
    kLost,  // The connection broke after it was established.
    kTimeout,  // ClientRequest::timeout expired.
    kBadResponse,  // The response was not valid HTTP.
  };
  Kind kind = Kind::kComplete;
  std::string reason{};
  bool ok() const { return kind == Kind::kComplete; }
  // Returns true if the request was never sent, so the server cannot have executed it.
  bool never_sent() const { return kind == Kind::kRefused || kind == Kind::kNotReached; }
};

// Receives the response of an Exchange. Any of these callbacks may destroy the exchange.
class ResponseSink {
 public:
  virtual ~ResponseSink() = default;
  // Called when the status line and the header fields have arrived.
  virtual void OnHead(int status, const Headers& headers) = 0;
  // Called with each part of the body. `bytes` is valid only during the call.
  virtual void OnBody(std::string_view bytes) = 0;
  // Called when the kernel has accepted all request bytes so far, so more of the body can be
  // written.
  virtual void OnDrained() {}
  // Called once when the exchange has succeeded or failed. No other call follows.
  virtual void OnEnd(const Ended& ended) = 0;
};

class Client;

// One request and its response. Client::Start() creates it.
class Exchange {
 public:
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;
  ~Exchange();
  // Appends `bytes` to the request body. REQUIRES: ClientRequest::body_bytes includes these bytes.
  void Write(const Buffer& bytes);
  // Returns the number of request bytes that the kernel has not accepted yet.
  size_t unsent_bytes() const;

 private:
  friend class Client;
  class Connection;
  Exchange(Client& client, Url url, ClientRequest request, ResponseSink& sink);
  void Begin();
  void DialNext();
  void DialFailed(int error, std::string reason);
  void End(Ended::Kind kind, std::string reason);

  Client& client_;
  const Url url_;
  ClientRequest request_;
  ResponseSink& sink_;
  Connection* connection_ = nullptr;
  uint64_t lookup_ = 0;
  std::vector<SocketAddress> addresses_;
  size_t next_address_ = 0;
  bool all_refused_ = true;
  std::string last_failure_ = "no address";
  LoopTimer deadline_;
  LoopTimer begin_;
};

class Client {
 public:
  Client(Loop& loop, ClientOptions options);
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;
  ~Client();
  // Starts a request. `sink` must outlive the returned exchange, and is never called before Start()
  // returns.
  std::unique_ptr<Exchange> Start(Url url, ClientRequest request, ResponseSink& sink);
  // Ends the backoff for `url`. While a server is in backoff, its exchanges fail with kNotReached
  // without a connection attempt.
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
