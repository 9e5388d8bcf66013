// A minimal gRPC client for benchmarks, which uses only a few microseconds of CPU time per call. It
// runs nghttp2 on non-blocking sockets, with or without TLS. It records each call's status and size
// but does not decode messages.
//
// Threads     The client is single-threaded. RunOnce() drives all connections.
// Errors      A failed connection exits the process with a message, because the measurement would
//             be invalid.
#pragma once

#include <nghttp2/nghttp2.h>
#include <openssl/ssl.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay::bench {

// Prints `text` and exits with status 1.
[[noreturn]] void Die(const std::string& text);

struct TlsFiles {
  std::string ca, cert, key;  // File paths. An empty `ca` selects plaintext.
};

class Connection;

// A call in flight. Its connection owns it and destroys it after `on_done` returns.
struct Call {
  std::string request;  // The framed request bytes. The first `sent` of them have been sent.
  size_t sent = 0;
  bool keep_open = false;  // If true, the request stream stays open for further messages.
  std::string partial;     // The bytes received so far of an incomplete message.
  uint64_t response_bytes = 0;
  int grpc_status = -1;
  std::string grpc_message;
  // Called with each response message. If it is null, responses are only counted.
  std::function<void(std::string_view)> on_message;
  // If true, `on_message` gets the one response in pieces as it arrives. Each piece consists of
  // whole fields. Assembling a response of 150 MB would stall the thread's other calls.
  bool in_pieces = false;
  std::function<void(Call&)> on_done;

  // The HTTP/2 stream ID and the call's index in its connection's list. Only Connection uses them.
  int32_t stream = 0;
  size_t position = 0;
};

// A set of HTTP/2 connections to 127.0.0.1.
class Client {
 public:
  Client(int port, const TlsFiles& tls, int connections);
  ~Client();
  // Adds a connection to `port`. Connections are numbered from 0 in the order of their creation.
  void Connect(int port);
  // Starts a call on connection `index`. `path` is a method such as "/etcdserverpb.KV/Put". It is
  // not copied, so it must outlive the call.
  Call& Start(int index, std::string_view path, std::string_view message);
  // Like Start(), but for a stream that stays open. Exits the process if the server ends it.
  Call& OpenStream(int index, std::string_view path, std::string_view message);
  // Makes a unary call on connection 0 and returns its response. Exits the process if it fails.
  std::string CallAndWait(std::string_view path, std::string_view message);
  // Sends another message on an open stream.
  void Send(int index, Call& call, std::string_view message);
  // Writes the queued requests, waits up to the timeout for socket events, and handles them.
  // It reads a bounded amount from each connection, so a large response does not delay the others.
  void RunOnce(std::chrono::nanoseconds timeout);

 private:
  // Returns connection `index` and marks it to be flushed by the next RunOnce().
  Connection& Touch(int index);

  int epoll_ = -1;
  std::vector<std::unique_ptr<Connection>> connections_;
  std::vector<Connection*> to_flush_;
  std::vector<Connection*> to_read_;
  SSL_CTX* tls_ = nullptr;
};

}  // namespace mainstay::bench
