// The server side of gRPC on a Stream: messages, metadata, deadlines and status.
//
// Role        GrpcHandler serves requests whose content type is application/grpc. It asks its
//             GrpcRouter for one GrpcSink per call.
// Invariants  I1 trailers never follow an incomplete message.
// Threads     The stream's loop.
// Ownership   A GrpcCall must not be used after OnGone() or Finish().
// Errors      grpc-go's codes and texts for unknown methods, oversized messages and bad encodings.
// Limits      A call keeps one incomplete message, or one stream window while its input is paused.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"

#include "base/common/buffer.h"
#include "base/env/clock.h"
#include "net/http/http.h"

namespace mainstay::net {

// Abseil's status codes are those of gRPC, with the same numbers.
using GrpcCode = absl::StatusCode;

class GrpcCall {
 public:
  virtual ~GrpcCall() = default;
  // "/package.Service/Method".
  virtual std::string_view path() const = 0;
  // First value; null data if absent. Binary ("-bin") values come as they were sent, in base64.
  virtual std::string_view Metadata(std::string_view key) const = 0;
  virtual const Headers& metadata() const = 0;
  virtual const Peer& peer() const = 0;
  virtual Loop& loop() const = 0;
  virtual ResponseMemory& memory() const = 0;
  virtual std::optional<MonoTime> deadline() const = 0;
  // Adds to the response's head. Before the first message.
  virtual void AddInitialMetadata(std::string_view key, std::string_view value) = 0;
  // Sends the head now, before any message.
  virtual void SendHeadNow() = 0;
  // Adds to the trailers. Before Finish().
  virtual void AddTrailer(std::string_view key, std::string_view value) = 0;
  virtual void Send(BufferChain message) = 0;
  // A message in parts: its length, then parts that sum up to it.
  virtual void SendBegin(uint64_t length) = 0;
  virtual void SendPart(BufferChain part) = 0;
  // Ends the call. In the middle of a message it resets the stream, as FinishUnread() does.
  virtual void Finish(GrpcCode code, std::string_view message) = 0;
  // Ends the call without waiting for the peer to read. If anything is unsent, it is dropped and
  // the stream is reset with the HTTP/2 error that is closest to `code`.
  virtual void FinishUnread(GrpcCode code, std::string_view message) = 0;
  // Ends the call with HTTP/2's REFUSED_STREAM. gRPC libraries then repeat it once by themselves,
  // even if it is a write. REQUIRES: the request has had no effect, and nothing was sent.
  virtual void Refuse() = 0;
  virtual size_t unsent_bytes() const = 0;
  // While input is paused, the sink gets no message and no half-close, and the peer's window does
  // not grow. Unpausing may call OnMessage() and OnHalfClose() before it returns.
  virtual void SetInputPaused(bool paused) = 0;
};

class GrpcSink {
 public:
  virtual ~GrpcSink() = default;
  virtual void OnMessage(Buffer message) = 0;
  virtual void OnHalfClose() = 0;
  virtual void OnWritten(size_t bytes) { (void)bytes; }
  // Over for a reason that is not Finish(): kCancelled (reset, connection lost) or
  // kDeadlineExceeded. Last call.
  virtual void OnGone(GrpcCode code) = 0;
};

class GrpcRouter {
 public:
  virtual ~GrpcRouter() = default;
  // Null: no such method; the call is answered Unimplemented.
  virtual std::unique_ptr<GrpcSink> OnCall(GrpcCall& call) = 0;
  virtual bool HasService(std::string_view service) const = 0;
};

// With so much output unsent, a call's input is paused until half of it is sent.
inline constexpr size_t kUnsentPauseBytes = 1 << 20;

struct GrpcOptions {
  size_t receive_bytes_max = 4 << 20;
};

// `router` outlives it.
std::unique_ptr<Handler> NewGrpcHandler(GrpcRouter& router, GrpcOptions options);

// "a%20b" as grpc-message wants it.
std::string PercentEncode(std::string_view text);
// grpc-timeout, e.g. "100m"; nullopt if malformed.
std::optional<std::chrono::nanoseconds> ParseGrpcTimeout(std::string_view text);

}  // namespace mainstay::net
