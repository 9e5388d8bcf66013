// The server side of the WebSocket protocol (RFC 6455). This file validates the handshake, and
// reads and writes frames.
//
// Threads     The free functions are thread-safe. FrameReader is not.
// Errors      FrameReader reports an error as the close code that should be sent to the client.
// Limits      A message is limited to the size given to FrameReader. A control frame is limited to
//             125 bytes.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "base/common/buffer.h"
#include "net/http/http.h"

namespace mainstay::http {

enum class SocketOpcode : uint8_t {
  kContinuation = 0,
  kText = 1,
  kBinary = 2,
  kClose = 8,
  kPing = 9,
  kPong = 10,
};

// The close codes from section 7.4.1 of RFC 6455.
enum class CloseCode : uint16_t {
  kNormal = 1000,
  kProtocolError = 1002,
  kTooBig = 1009,
};

// Returns true for an HTTP/1 request whose Connection header lists "upgrade" and whose Upgrade
// header lists "websocket".
bool WantsWebSocket(const net::RequestHead& head);
// Returns 0 if the handshake request is valid, and otherwise the HTTP status with which to reject
// it.
int CheckHandshake(const net::RequestHead& head);
// Returns the "sec-websocket-accept" value for the client's "sec-websocket-key".
std::string AcceptKey(std::string_view key);

// Returns the header of an unmasked frame with a payload of `payload_bytes`. `final` is false if
// the message continues in another frame.
std::string FrameHead(SocketOpcode opcode, uint64_t payload_bytes, bool final = true);
// Returns a complete close frame with `code`.
std::string CloseFrame(CloseCode code);

// Parses the client's byte stream into complete messages and control frames.
class FrameReader {
 public:
  struct Events {
    // Receives a complete text or binary message.
    std::function<void(std::string_view message)> on_message;
    std::function<void(std::string_view payload)> on_ping;
    std::function<void(std::string_view payload)> on_close;  // The reader stops after this event.
    std::function<void(CloseCode why)> on_error;             // The reader stops after this event.
  };
  FrameReader(size_t message_bytes_max, Events events);
  FrameReader(const FrameReader&) = delete;
  FrameReader& operator=(const FrameReader&) = delete;
  // Parses the next `bytes` from the client. Invokes a callback from Events for each message or
  // control frame that is now complete.
  void Add(std::string_view bytes);
  // Makes the reader ignore all further input.
  void Stop() { stopped_ = true; }
  size_t held_bytes() const { return message_.size() + control_.size(); }

 private:
  // These two consume the start of `bytes`, up to the end of the frame's header or payload.
  void ReadHead(std::string_view& bytes);
  void ReadPayload(std::string_view& bytes);
  bool HeadIsAllowed() const;
  void OnControlFrame(SocketOpcode opcode);
  void Fail(CloseCode why);

  const size_t message_bytes_max_;
  const Events events_;
  std::string head_;            // The part of the current frame's header that has arrived.
  uint64_t payload_bytes_ = 0;  // The length that the complete header announces.
  uint64_t payload_read_ = 0;
  bool in_message_ = false;  // True while a fragmented message waits for its final frame.
  std::string message_;
  std::string control_;
  bool stopped_ = false;
};

}  // namespace mainstay::http
