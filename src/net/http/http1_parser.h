// Http1Parser: turns bytes into HTTP/1.1 requests or responses, with Boost.Beast's basic_parser.
//
// Role        The server's sessions and the client pull events from it. It has no socket.
// Invariants  I1 the events do not depend on how the input is split.
//             I2 Beast sees only complete lines, each at most twice, so the time is linear.
// Errors      kBad. Stricter than Beast where a proxy could disagree about a message's end: no
//             folded lines, one length or one encoding at most. As in Go, the lines of a head may
//             end in a bare LF and those of a chunked body may not.
// Limits      Http1Limits; 8 KiB for a start line or a chunk's size line; 200 fields; 10 interim
//             (1xx) responses, which are skipped. A body is passed on and never kept.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "net/http/http.h"

namespace mainstay::net {

struct Http1Limits {
  size_t head_bytes_max = 64 << 10;  // with the empty lines before it; also for a trailer
  uint64_t body_bytes_max = UINT64_MAX;
};

class Http1Parser {
 public:
  enum class Event : uint8_t {
    kNeedMore,  // All input is consumed.
    kHead,      // The head is complete.
    kBody,      // body() holds the next part.
    kEnd,       // The message is complete. Start the next one before more input.
    kBad,       // See error_status(). The connection must be closed.
  };
  // The error_status() of input that does not claim to be HTTP.
  static constexpr int kNotHttp = -1;

  Http1Parser();
  ~Http1Parser();

  void StartRequest(Http1Limits limits);
  // Expects the response to a request with this method.
  void StartResponse(std::string_view method);
  // Consumes the front of `input` up to the next event.
  Event Next(std::string_view* input);

  // True once a byte of the start line has arrived.
  bool started() const;
  // True if the end of the connection completes the response.
  bool EndsAtClose() const;
  // The HTTP status that refuses the message, after kBad.
  int error_status() const;
  size_t held_bytes() const;

  // ---- Valid from kHead on.
  // Moves the request's head out.
  RequestHead ReleaseHead();
  int status() const;
  const Headers& headers() const;
  bool http10() const;
  bool keep_alive() const;
  // The body's bytes that have not arrived; nullopt if the head does not give the length.
  std::optional<uint64_t> body_bytes_left() const;
  // Points into the input of the last Next().
  std::string_view body() const;

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

// The text that follows `status` in a status line.
std::string_view ReasonPhrase(int status);

}  // namespace mainstay::net
