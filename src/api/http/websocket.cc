#include "api/http/websocket.h"

#include <openssl/evp.h>
#include <wslay/wslay.h>

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_split.h"

#include "base/common/check.h"
#include "base/common/http_status.h"
#include "base/common/status.h"

namespace mainstay::http {
namespace {

constexpr std::string_view kGuid = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
constexpr size_t kKeyChars = 24;  // The length of a 16-byte key in base64.
constexpr uint64_t kControlMax = 125;

// Returns true if a header field called `name` contains `token` in its comma-separated list,
// ignoring case.
bool HasToken(const net::Headers& headers, std::string_view name, std::string_view token) {
  for (size_t i = 0; i < headers.size(); ++i) {
    const auto [key, list] = headers.at(i);
    if (key != name) {
      continue;
    }
    for (const absl::string_view item : absl::StrSplit(ToAbsl(list), ',')) {
      if (absl::EqualsIgnoreCase(absl::StripAsciiWhitespace(item), ToAbsl(token))) {
        return true;
      }
    }
  }
  return false;
}

bool IsKey(std::string_view key) {
  const bool base64 = std::all_of(key.begin(), key.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '+' ||
           c == '/' || c == '=';
  });
  return base64 && key.size() == kKeyChars && key.find('=') == kKeyChars - 2;
}

}  // namespace

bool WantsWebSocket(const net::RequestHead& head) {
  return !head.http2 && HasToken(head.headers, "connection", "upgrade") &&
         HasToken(head.headers, "upgrade", "websocket");
}

int CheckHandshake(const net::RequestHead& head) {
  if (head.method != "GET") {
    return kHttpMethodNotAllowed;
  }
  const std::string_view length = head.headers.Get("content-length");
  const bool body = (!length.empty() && length != "0") || head.headers.Has("transfer-encoding");
  if (body || !HasToken(head.headers, "sec-websocket-version", "13") ||
      !IsKey(head.headers.Get("sec-websocket-key"))) {
    return kHttpBadRequest;
  }
  return 0;
}

std::string AcceptKey(std::string_view key) {
  const std::string text = std::string(key) + std::string(kGuid);
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned length = 0;
  EVP_Digest(text.data(), text.size(), digest.data(), &length, EVP_sha1(), nullptr);
  std::array<unsigned char, 64> encoded{};
  const int size = EVP_EncodeBlock(encoded.data(), digest.data(), static_cast<int>(length));
  return {reinterpret_cast<const char*>(encoded.data()), static_cast<size_t>(size)};
}

std::string FrameHead(SocketOpcode opcode, uint64_t payload_bytes, bool final) {
  std::string out;
  wslay_frame_callbacks callbacks{};
  callbacks.send_callback = [](const uint8_t* data, size_t size, int, void* to) {
    static_cast<std::string*>(to)->append(reinterpret_cast<const char*>(data), size);
    return static_cast<ssize_t>(size);
  };
  wslay_frame_iocb frame{};
  frame.fin = final ? 1 : 0;
  frame.opcode = static_cast<uint8_t>(opcode);
  frame.payload_length = payload_bytes;
  wslay_frame_context* wslay = nullptr;
  MS_CHECK(wslay_frame_context_init(&wslay, &callbacks, &out) == 0);
  MS_CHECK(wslay_frame_send(wslay, &frame) == 0);
  wslay_frame_context_free(wslay);
  return out;
}

std::string CloseFrame(CloseCode code) {
  const auto number = static_cast<uint16_t>(code);
  std::string out = FrameHead(SocketOpcode::kClose, 2);
  out += static_cast<char>(number >> 8);
  out += static_cast<char>(number & 0xFF);
  return out;
}

FrameReader::FrameReader(size_t message_bytes_max, Events events)
    : message_bytes_max_(message_bytes_max), events_(std::move(events)) {
  wslay_frame_callbacks callbacks{};
  callbacks.recv_callback = [](uint8_t* to, size_t size, int, void* from) {
    auto& input = *static_cast<std::string_view*>(from);
    const size_t n = input.copy(reinterpret_cast<char*>(to), size);
    input.remove_prefix(n);
    return n > 0 ? static_cast<ssize_t>(n) : -1;
  };
  MS_CHECK(wslay_frame_context_init(&wslay_, &callbacks, &input_) == 0);
}

FrameReader::~FrameReader() {
  wslay_frame_context_free(wslay_);
}

void FrameReader::Add(std::string_view bytes) {
  input_ = bytes;
  while (!stopped_) {
    wslay_frame_iocb part{};
    const ssize_t result = wslay_frame_recv(wslay_, &part);
    if (result >= 0) {
      OnPart(part);
    } else if (result != WSLAY_ERR_WANT_READ) {
      Fail(CloseCode::kProtocolError);
    } else if (input_.empty()) {
      return;
    }
  }
}

void FrameReader::Fail(CloseCode why) {
  stopped_ = true;
  events_.on_error(why);
}

bool FrameReader::Allowed(const wslay_frame_iocb& frame) const {
  if (frame.rsv != 0 || frame.mask == 0) {
    return false;
  }
  switch (static_cast<SocketOpcode>(frame.opcode)) {
    case SocketOpcode::kContinuation:
      return in_message_;
    case SocketOpcode::kText:
    case SocketOpcode::kBinary:
      return !in_message_;
    case SocketOpcode::kClose:
    case SocketOpcode::kPing:
    case SocketOpcode::kPong:
      return frame.fin != 0 && frame.payload_length <= kControlMax;
  }
  return false;
}

void FrameReader::OnPart(const wslay_frame_iocb& part) {
  const bool control = wslay_is_ctrl_frame(part.opcode) != 0;
  if (payload_left_ == 0) {
    if (!Allowed(part)) {
      return Fail(CloseCode::kProtocolError);
    }
    if (!control && part.payload_length > message_bytes_max_ - message_.size()) {
      return Fail(CloseCode::kTooBig);
    }
    payload_left_ = part.payload_length;
  }
  (control ? control_ : message_)
      .append(reinterpret_cast<const char*>(part.data), part.data_length);
  payload_left_ -= part.data_length;
  if (payload_left_ > 0) {
    return;
  }
  if (control) {
    return OnControlFrame(static_cast<SocketOpcode>(part.opcode));
  }
  in_message_ = part.fin == 0;
  if (!in_message_) {
    events_.on_message(std::exchange(message_, {}));
  }
}

void FrameReader::OnControlFrame(SocketOpcode opcode) {
  const std::string payload = std::exchange(control_, {});
  switch (opcode) {
    case SocketOpcode::kPing:
      return events_.on_ping(payload);
    case SocketOpcode::kClose:
      if (payload.size() == 1) {
        return Fail(CloseCode::kProtocolError);
      }
      stopped_ = true;
      return events_.on_close(payload);
    default:
      return;  // Ignore pongs, because the server never sends a ping.
  }
}

}  // namespace mainstay::http
