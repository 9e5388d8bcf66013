// Http1Parser is an incremental parser for HTTP/1.1 requests and responses, built on Boost.Beast's
// basic_parser. The HTTP server and client both use it. "Head" means the start line and the header
// fields.
//
// Role        The caller passes input to Next() and gets one event at a time. The parser does no
//             I/O.
// Invariants  I1 The parsed message does not depend on how the input is split into reads.
//             I2 Beast is given only complete lines, each at most twice, so parsing takes linear
//                time.
// Errors      Malformed input yields Event::kBad. To prevent request smuggling, the parser is
//             stricter than Beast: it rejects folded lines, and allows at most one Content-Length
//             or Transfer-Encoding field. As in Go, a header line may end in a bare LF, but the
//             lines of a chunked body may not.
// Limits      Besides Http1Limits, the parser allows 8 KiB for a start line or chunk size line, 200
//             header fields, and 10 interim (1xx) responses, which it skips. It never buffers the
//             body.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "net/http/http.h"

namespace mainstay::net {

struct Http1Limits {
  // Maximum total size of the start line, the header fields and any empty lines before them. The
  // trailer fields of a chunked body have the same limit.
  size_t head_bytes_max = 64 << 10;
  uint64_t body_bytes_max = UINT64_MAX;
};

class Http1Parser {
 public:
  enum class Event : uint8_t {
    kNeedMore,  // All input has been consumed, and the message is still incomplete.
    kHead,      // The start line and all header fields have been parsed.
    kBody,      // body() returns the next part of the message body.
    kEnd,       // The message is complete. Call StartRequest() or StartResponse() next.
    kBad,       // The input is invalid (see error_status()). The connection must be closed.
  };
  // The value of error_status() if the input does not look like HTTP at all.
  static constexpr int kNotHttp = -1;

  Http1Parser();
  ~Http1Parser();

  // Resets the parser to expect a request.
  void StartRequest(Http1Limits limits);
  // Resets the parser to expect the response to a request with the given method.
  void StartResponse(std::string_view method);
  // Consumes bytes from the front of `input` until an event occurs, and returns that event.
  Event Next(std::string_view* input);

  // Returns true once any byte of the start line has arrived.
  bool started() const;
  // Returns true if the response has no declared length, so its body ends when the connection
  // closes.
  bool EndsAtClose() const;
  // After Event::kBad, returns the HTTP status with which to reject the message.
  int error_status() const;
  // Returns the size of the parser's line buffer, for memory accounting.
  size_t held_bytes() const;

  // Moves the request line and the header fields out of the parser. This method and the ones below
  // it are valid only after Next() has returned Event::kHead.
  RequestHead ReleaseHead();
  int status() const;
  const Headers& headers() const;
  bool http10() const;
  bool keep_alive() const;
  // Returns the number of body bytes that are still to come, or nullopt if the header fields do not
  // declare the body's length.
  std::optional<uint64_t> body_bytes_left() const;
  // After Next() has returned Event::kBody, returns the part of the body that was just parsed. The
  // result points into the input that was passed to Next().
  std::string_view body() const;

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

// Returns the reason phrase for `status`, such as "Not Found" for 404.
std::string_view ReasonPhrase(int status);

}  // namespace mainstay::net
