// One HTTP exchange, over HTTP/1.1 or HTTP/2, as its handler sees it. The engine knows no service.
//
// Role        A connection makes a Stream per request and asks the Handler for a StreamSink. The
//             sink receives the request's body and answers through the Stream.
// Threads     The connection's loop.
// Ownership   The connection owns both. A Stream must not be used after OnClosed().
// Limits      ServerOptions (net/server/server.h).
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/buffer.h"
#include "base/env/clock.h"
#include "net/io/block_cache.h"
#include "net/io/response_memory.h"

namespace mainstay::net {

class Loop;

// What a peer may send on a stream before it must wait for a grant, over HTTP/2.
inline constexpr int32_t kStreamWindow = 1 << 20;

// Error codes for Stream::Reset() (RFC 9113 7).
inline constexpr uint32_t kHttp2InternalError = 0x2;
inline constexpr uint32_t kHttp2RefusedStream = 0x7;
inline constexpr uint32_t kHttp2Cancel = 0x8;
inline constexpr uint32_t kHttp2EnhanceYourCalm = 0xb;

// Who is at the other end; constant for a connection.
struct Peer {
  std::string address;  // "ip:port", or the socket's path
  bool tls = false;
  std::string common_name;  // subject CN of the verified leaf certificate; empty without one
};

// Header fields in the order in which they came; names in lower case. Repeated names stay apart.
class Headers {
 public:
  void Add(std::string_view name, std::string_view value);
  // The first value; an empty view with null data if absent.
  std::string_view Get(std::string_view name) const;
  bool Has(std::string_view name) const { return Get(name).data() != nullptr; }
  size_t size() const { return spans_.size(); }
  std::pair<std::string_view, std::string_view> at(size_t i) const;
  size_t bytes() const { return text_.size(); }
  void clear() {
    text_.clear();
    spans_.clear();
  }

 private:
  struct Span {
    uint32_t at, name, value;
  };
  std::basic_string<char, std::char_traits<char>, CachedBlockAllocator<char>> text_;
  std::vector<Span, CachedBlockAllocator<Span>> spans_;
};

struct RequestHead {
  std::string method, path, query, authority;  // query without '?'
  Headers headers;                             // without pseudo-headers
  bool http2 = false;
};

using FieldList = std::vector<std::pair<std::string_view, std::string_view>>;

class Stream : public ResponseMemory {
 public:
  const RequestHead& head() const { return head_; }
  const Peer& peer() const { return *peer_; }
  Loop& loop() const { return *loop_; }

  // The response, in this order: Respond() alone; or SendHead(), any SendBody(), End(). For
  // HTTP/1.1 a response without content-length goes out in chunks. Status 101, from OnRequest() for
  // HTTP/1.1 and a request without a body, turns the connection into a tunnel: bytes go both ways
  // as they are, until End() or the connection's end; OnEnd() is not called.
  virtual void SendHead(int status, const FieldList& fields) = 0;
  virtual void SendBody(BufferChain body) = 0;
  // `trailers` are sent over HTTP/2 only.
  virtual void End(const FieldList& trailers = {}) = 0;
  // Head and end in one, without a body: gRPC's "trailers only".
  virtual void RespondHeadOnly(int status, const FieldList& fields) = 0;
  void Respond(int status, const FieldList& fields, Buffer body);
  // Ends the exchange with an error of the protocol: RST_STREAM over HTTP/2, a closed connection
  // over HTTP/1.1. What is unsent is dropped at once, whether or not the socket takes anything.
  virtual void Reset(uint32_t http2_error) = 0;
  // Bytes given to SendBody() that have not gone to the socket's queue.
  virtual size_t unsent_bytes() const = 0;
  // While paused the peer is granted no more input on this stream: what was granted already (over
  // HTTP/2 at most kStreamWindow bytes) still reaches OnBody() and is the sink's to keep. Other
  // streams of the connection go on.
  virtual void SetInputPaused(bool paused) = 0;

 protected:
  RequestHead head_;
  const Peer* peer_ = nullptr;
  Loop* loop_ = nullptr;
};

class StreamSink {
 public:
  virtual ~StreamSink() = default;
  virtual void OnBody(Buffer data) = 0;
  // The memory that the sink holds for its input. It counts in the connection's budget.
  virtual size_t held_bytes() const { return 0; }
  // True while the sink needs more of the body before it can act. Only then does silence time out.
  virtual bool mid_message() const { return true; }
  // True if the answer may wait without limit, as a watch or a lock does. Such a request ends as
  // soon as the peer closes its side of the connection; any other gets a moment to be answered.
  virtual bool open_ended() const { return false; }
  // The request is complete.
  virtual void OnEnd() = 0;
  // `bytes` of SendBody() have left for the socket.
  virtual void OnWritten(size_t bytes) { (void)bytes; }
  // The last call, however the exchange ended. Nothing can be sent any more.
  virtual void OnClosed() {}
};

class Handler {
 public:
  virtual ~Handler() = default;
  // Called when the head is there. Must return a sink; may answer at once. Any loop, at the same
  // time.
  virtual std::unique_ptr<StreamSink> OnRequest(Stream& stream) = 0;
};

}  // namespace mainstay::net
