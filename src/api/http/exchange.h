// An Exchange is one HTTP request and its response. A handler can keep it and respond later. If the
// client's stream has closed in the meantime, the response is silently dropped.
//
// Threads     All methods run on the stream's event loop.
// Ownership   The request's handler shares the Exchange with the net::StreamSink that receives the
//             request body.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/buffer.h"
#include "net/http/http.h"

namespace mainstay::http {

class Exchange {
 public:
  explicit Exchange(net::Stream& stream) : stream_(&stream) {}
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;

  // Adds a header field to the response that is sent later.
  void AddField(std::string name, std::string value) {
    fields_.emplace_back(std::move(name), std::move(value));
  }
  // Returns true until the response is complete or the stream closes. stream() and head() may be
  // called only while this is true.
  bool alive() const { return stream_ != nullptr; }
  net::Stream& stream() { return *stream_; }
  const net::RequestHead& head() const { return stream_->head(); }

  // Sends a complete response. Does nothing if alive() is false.
  void Respond(int status, const net::FieldList& fields, std::string_view body);
  // Sends the status and the header fields of a response whose body follows with Write().
  void Start(int status, const net::FieldList& fields);
  // Sends the next part of the body of a response that Start() has begun.
  void Write(BufferChain body);
  // Completes a response that Start() has begun.
  void End();
  // Aborts the response by resetting the stream.
  void Reset();
  // Sends `body` and a newline as a plain text response, with the same header fields as Go's
  // http.Error.
  void Text(int status, std::string_view body);
  // Returns true for a GET request. Otherwise responds with status 405 and returns false.
  bool RequireGet();
  // Must be called when the client's stream closes. A handler that responds later then has its
  // response dropped, instead of writing to the closed stream.
  void Detach() { stream_ = nullptr; }
  // Keeps `object` alive until this Exchange is destroyed.
  void Keep(std::shared_ptr<const void> object) { kept_ = std::move(object); }

 private:
  net::FieldList AllFields(const net::FieldList& own) const;

  net::Stream* stream_;
  std::vector<std::pair<std::string, std::string>> fields_;
  std::shared_ptr<const void> kept_;
};
using ExchangePtr = std::shared_ptr<Exchange>;

// Returns a copy of `text` that consists of small buffers. Use it for a response of any size.
// The memory budget counts only unsent bytes, but a single byte keeps its whole buffer alive. A
// client that stops reading could otherwise hold megabytes with each response that is almost sent,
// or that was canceled after its first frame.
BufferChain CopyInPieces(std::string_view text);

}  // namespace mainstay::http
