// net::Client: HTTP/1.1 requests to other servers, on a loop.
//
// Role        Dials (names resolved off the loop, every address in turn), speaks TLS, sends a
//             request, and streams the response, which may be endless.
// Threads     The loop's, construction and destruction included.
// Ownership   An Exchange belongs to its caller. Destroying it ends all calls to the sink.
//             Exchanges must be destroyed before their Client.
// Errors      Ended gives the reason: a peer that refuses is gone, a silent one may be alive.
// Limits      ClientOptions. Output that waits for a slow server is the caller's to bound:
//             unsent_bytes().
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
  TlsDialer* tls = nullptr;  // for https; outlives the client
  std::chrono::nanoseconds dial_timeout = std::chrono::seconds(2);       // of each address
  std::chrono::nanoseconds handshake_timeout = std::chrono::seconds(5);  // TLS
  // An unused connection is closed after so long.
  std::chrono::nanoseconds idle_timeout = std::chrono::milliseconds(4500);
  size_t idle_max = 4;  // unused connections kept for one target
  // What we sent must be acknowledged by the other kernel within this time; 0: the system's rule.
  std::chrono::nanoseconds unacked_timeout{0};
};

struct ClientRequest {
  std::string method = "GET";
  std::string path = "/";
  std::vector<std::pair<std::string, std::string>> headers{};  // host and content-length are added
  BufferChain body{};
  uint64_t body_bytes = 0;  // of the whole body where Exchange::Write() brings more of it; else 0
  std::chrono::nanoseconds timeout = std::chrono::nanoseconds::max();  // until the response's end
  bool reuse = false;  // may use a kept connection, and leaves its own
};

// How an exchange ended.
struct Ended {
  enum class Kind : uint8_t {
    kComplete,     // the response is there whole
    kRefused,      // every address refused the connection
    kNotReached,   // no connection, for another reason
    kLost,         // the connection broke
    kTimeout,      // ClientRequest::timeout
    kBadResponse,  // no HTTP
  };
  Kind kind = Kind::kComplete;
  std::string reason{};
  bool ok() const { return kind == Kind::kComplete; }
  // Nothing of the request can have been carried out.
  bool never_sent() const { return kind == Kind::kRefused || kind == Kind::kNotReached; }
};

class ResponseSink {
 public:
  virtual ~ResponseSink() = default;
  virtual void OnHead(int status, const Headers& headers) = 0;
  virtual void OnBody(std::string_view bytes) = 0;
  // All that was written is with the kernel: there is room for more of the body.
  virtual void OnDrained() {}
  // Last call. The exchange may be destroyed in it, as in all others.
  virtual void OnEnd(const Ended& ended) = 0;
};

class Client;

class Exchange {
 public:
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;
  ~Exchange();
  // More of the body. REQUIRES: ClientRequest::body_bytes announced it.
  void Write(const Buffer& bytes);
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
  // The sink outlives the exchange, and hears nothing before this returns.
  std::unique_ptr<Exchange> Start(Url url, ClientRequest request, ResponseSink& sink);
  // Exchanges with a target in back-off end as kNotReached without a dial. This ends the back-off.
  void ResetBackoff(const Url& url) { backoff_.Reset(url.target()); }

 private:
  friend class Exchange;
  Loop& loop_;
  const ClientOptions options_;
  Resolver resolver_;
  DialBackoff backoff_;
  std::map<std::string, std::vector<Exchange::Connection*>> idle_;  // by Url::target()
  std::vector<Exchange::Connection*> all_;
};

}  // namespace mainstay::net
