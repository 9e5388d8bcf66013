// Http2Request speaks HTTP/2 for a connection of net::Client that carries exactly one request.
//
// Role        It performs no I/O. The connection passes it the bytes that arrive, and sends the
//             bytes that it produces. libnghttp2 does the framing and the flow control.
// Threads     Not thread-safe.
// Limits      The server may send kHttp2ResponseBytesMax bytes in all.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/status.h"
#include "net/client/client.h"
#include "net/http/http.h"
#include "net/http/url.h"

struct nghttp2_session;

namespace mainstay::net {

inline constexpr size_t kHttp2ResponseBytesMax = 4 << 20;

class Http2Request {
 public:
  struct Response {
    int status = 0;
    Headers headers;  // Includes the trailers.
    std::string body;
  };

  Http2Request(const Url& url, const ClientRequest& request);
  Http2Request(const Http2Request&) = delete;
  Http2Request& operator=(const Http2Request&) = delete;
  ~Http2Request();

  // Processes `input` from the server, which may be empty, and returns the bytes to send next.
  // Returns Unavailable if the response can no longer become complete.
  StatusOr<std::string> Advance(std::string_view input);

  bool complete() const { return complete_; }
  // REQUIRES: complete().
  Response TakeResponse() { return std::move(response_); }

 private:
  struct Callbacks;

  nghttp2_session* session_ = nullptr;
  const std::string request_body_;
  size_t sent_bytes_ = 0;      // The part of `request_body_` that libnghttp2 has taken.
  size_t received_bytes_ = 0;  // Header fields count again after their decompression.
  Response response_;
  bool speaks_http2_ = false;  // True once a valid frame has arrived.
  bool complete_ = false;
  std::string reset_;  // The error with which the stream has ended early, or empty.
};

}  // namespace mainstay::net
