// The interfaces between the HTTP server and request handlers. They are the same for HTTP/1.1 and
// HTTP/2, and know nothing about the etcd API.
//
// Role        For each request, the connection creates a Stream and gets a StreamSink from the
//             Handler. The sink receives the request body and responds through the Stream.
// Threads     A Stream and its sink run on the event loop of their connection.
// Ownership   The connection owns the Stream and the sink. A Stream must not be used after
//             StreamSink::OnClosed().
// Limits      See ServerOptions in net/server/server.h.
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

// The largest HTTP/2 flow-control window of a stream: how many bytes a client may send before it must
// wait for a WINDOW_UPDATE.
inline constexpr int32_t kStreamWindow = 1 << 20;

// HTTP/2 error codes for Stream::Reset() (RFC 9113, section 7).
inline constexpr uint32_t kHttp2InternalError = 0x2;
inline constexpr uint32_t kHttp2RefusedStream = 0x7;
inline constexpr uint32_t kHttp2Cancel = 0x8;
inline constexpr uint32_t kHttp2EnhanceYourCalm = 0xb;

// Identifies the remote end of a connection. It does not change after the TLS handshake.
struct Peer {
  std::string address;  // "ip:port", or the path of a Unix socket.
  bool tls = false;
  std::string common_name;  // Subject CN of the verified client certificate, or empty.
  // When that certificate expires, in seconds since the Unix epoch, or 0 if there is none.
  int64_t certificate_expiry = 0;
  int64_t certificate_start = 0;     // When it became valid.
  std::string certificate_issuer{};  // See TrustedIssuer().
  MonoTime opened{};                 // When the connection was accepted.
  // State that the request handlers keep for the connection. Only its event loop may use this field.
  mutable std::shared_ptr<void> context{};
};

// A list of header fields in the order of arrival. Names are in lower case. Fields with the same
// name are not merged.
class Headers {
 public:
  void Add(std::string_view name, std::string_view value);
  // Returns the first value of the field `name`. If there is no such field, the result's data() is
  // null.
  std::string_view Get(std::string_view name) const;
  bool Has(std::string_view name) const { return Get(name).data() != nullptr; }
  size_t size() const { return spans_.size(); }
  // Returns the name and value of the field at index `i`.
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

// The request line and header fields of a request.
struct RequestHead {
  std::string method, path, query, authority;  // `query` does not include the '?'.
  Headers headers;                             // Excludes HTTP/2 pseudo-headers.
  bool http2 = false;
};

using FieldList = std::vector<std::pair<std::string_view, std::string_view>>;

// The server's end of one request. There are two ways to respond:
// - Call Respond() or RespondHeadOnly() once.
// - Call SendHead(), then SendBody() any number of times, and finally End().
class Stream : public ResponseMemory {
 public:
  const RequestHead& head() const { return head_; }
  const Peer& peer() const { return *peer_; }
  Loop& loop() const { return *loop_; }

  // Sends the status and header fields. Over HTTP/1.1, a response without content-length uses
  // chunked encoding.
  //
  // Status 101 turns an HTTP/1.1 connection into a tunnel, which is how WebSocket works. It must be
  // sent from Handler::OnRequest(), for a request without a body. Bytes then pass unchanged in both
  // directions until End() is called or the connection closes, and StreamSink::OnEnd() is not
  // called.
  virtual void SendHead(int status, const FieldList& fields) = 0;
  // Queues the next part of the response body. Two parts never share an HTTP/2 frame or an HTTP/1.1
  // chunk, because some of etcd's clients decode only one message from each.
  virtual void SendBody(BufferChain body) = 0;
  // Completes the response. `trailers` are ignored over HTTP/1.1.
  virtual void End(const FieldList& trailers = {}) = 0;
  // Sends a complete response without a body. gRPC uses this for "Trailers-Only" responses.
  virtual void RespondHeadOnly(int status, const FieldList& fields) = 0;
  // Sends a complete response, and adds its content-length field.
  void Respond(int status, const FieldList& fields, Buffer body);
  // Aborts the response: sends RST_STREAM over HTTP/2, or closes the connection over HTTP/1.1.
  // Unsent output is discarded immediately, even if the socket is blocked.
  virtual void Reset(uint32_t http2_error) = 0;
  // Returns the number of bytes from SendBody() that have not yet moved to the socket's output
  // queue.
  virtual size_t unsent_bytes() const = 0;
  // Pauses or resumes receiving the request body. During a pause, the stream's flow-control window
  // is not replenished. Over HTTP/2, up to kStreamWindow more bytes may still reach OnBody(), and
  // the handler must buffer them. Other streams are not affected.
  virtual void SetInputPaused(bool paused) = 0;
  // Announces that the sink is buffering an incomplete message of about `bytes`. Returns false while
  // the message waits for memory, which pauses the input. Calls may be repeated.
  virtual bool MayReceive(size_t /*bytes*/) { return true; }
  // Reports that the sink's current message is complete.
  virtual void OnReceived() {}

 protected:
  RequestHead head_;
  const Peer* peer_ = nullptr;
  Loop* loop_ = nullptr;
};

// Receives the body and the events of one request.
class StreamSink {
 public:
  virtual ~StreamSink() = default;
  // Called with each part of the request body.
  virtual void OnBody(Buffer data) = 0;
  // Returns how many bytes of the request this object holds in memory. They count toward the
  // connection's memory budget.
  virtual size_t held_bytes() const { return 0; }
  // Returns true while the handler needs more input to complete a request message. Only then does
  // the server time out a client that stops sending. On an established watch stream, for example,
  // the client may stay silent.
  virtual bool mid_message() const { return true; }
  // Returns true if the response may take unlimited time, as for a watch or a lock request. An
  // open-ended request is canceled as soon as the client closes its side of the connection. Other
  // requests get a short grace period to finish their response.
  virtual bool open_ended() const { return false; }
  // Called when the whole request has arrived.
  virtual void OnEnd() = 0;
  // Called, perhaps repeatedly, after the client has closed its side of an HTTP/1.1 connection.
  virtual void OnHangup() {}
  // Called when data from SendBody() has moved to the socket's output queue. `bytes` is the size of
  // that data.
  virtual void OnWritten(size_t bytes) { (void)bytes; }
  // Called last, whether the request succeeded or not. The stream can no longer be used.
  virtual void OnClosed() {}
};

// Discards the body of a request whose response has already been sent.
class DiscardingSink : public StreamSink {
 public:
  void OnBody(Buffer) override {}
  void OnEnd() override {}
};

class Handler {
 public:
  virtual ~Handler() = default;
  // Called when the headers of a request have arrived. Returns the object that will receive the
  // request body, and must not return null. The handler may respond before it returns. Several
  // event loops may call this method concurrently.
  virtual std::unique_ptr<StreamSink> OnRequest(Stream& stream) = 0;
};

}  // namespace mainstay::net
