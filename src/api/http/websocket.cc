#include "api/http/websocket.h"

#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_split.h"

#include "base/common/coding.h"
#include "base/common/go_text.h"
#include "base/common/http_status.h"
#include "base/common/status.h"

namespace mainstay::http {
namespace {

constexpr std::string_view kGuid = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
constexpr size_t kKeyChars = 24;  // The length of a 16-byte key in base64.
constexpr uint64_t kControlMax = 125;

// A frame header has two bytes, an extended length of 0, 2 or 8 bytes, and a client's masking key.
// See section 5.2 of RFC 6455. These are the fields of the first byte.
constexpr int kFinalBit = 0x80, kReservedBits = 0x70, kOpcodeBits = 0x0F, kControlBit = 0x08;
// These are the fields of the second byte, and the lengths that announce an extended length.
constexpr int kMaskedBit = 0x80, kLengthBits = 0x7F, kLength16 = 126, kLength64 = 127;
constexpr size_t kMaskBytes = 4;

// Returns the length field of the shortest header for this payload.
int LengthFieldFor(uint64_t payload_bytes) {
  if (payload_bytes < kLength16) {
    return static_cast<int>(payload_bytes);
  }
  return payload_bytes <= UINT16_MAX ? kLength16 : kLength64;
}

size_t ExtendedLengthBytes(int length_field) {
  if (length_field < kLength16) {
    return 0;
  }
  return length_field == kLength16 ? 2 : 8;
}

bool IsCompleteHead(std::string_view head) {
  return head.size() >= 2 && head.size() == 2 + ExtendedLengthBytes(head[1] & kLengthBits) +
                                                ((head[1] & kMaskedBit) != 0 ? kMaskBytes : 0);
}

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
  return ToBase64({reinterpret_cast<const char*>(digest.data()), length});
}

std::string FrameHead(SocketOpcode opcode, uint64_t payload_bytes, bool final) {
  const int length_field = LengthFieldFor(payload_bytes);
  std::string out{static_cast<char>((final ? kFinalBit : 0) | static_cast<int>(opcode)),
                  static_cast<char>(length_field)};
  AppendBE64(&out, payload_bytes);
  out.erase(2, sizeof(payload_bytes) - ExtendedLengthBytes(length_field));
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
    : message_bytes_max_(message_bytes_max), events_(std::move(events)) {}

void FrameReader::Add(std::string_view bytes) {
  while (!stopped_ && !bytes.empty()) {
    if (IsCompleteHead(head_)) {
      ReadPayload(bytes);
    } else {
      ReadHead(bytes);
    }
  }
}

void FrameReader::Fail(CloseCode why) {
  stopped_ = true;
  events_.on_error(why);
}

bool FrameReader::HeadIsAllowed() const {
  if ((head_[0] & kReservedBits) != 0 || (head_[1] & kMaskedBit) == 0 ||
      (head_[1] & kLengthBits) != LengthFieldFor(payload_bytes_) || payload_bytes_ > INT64_MAX) {
    return false;
  }
  switch (static_cast<SocketOpcode>(head_[0] & kOpcodeBits)) {
    case SocketOpcode::kContinuation:
      return in_message_;
    case SocketOpcode::kText:
    case SocketOpcode::kBinary:
      return !in_message_;
    case SocketOpcode::kClose:
    case SocketOpcode::kPing:
    case SocketOpcode::kPong:
      return (head_[0] & kFinalBit) != 0 && payload_bytes_ <= kControlMax;
  }
  return false;
}

void FrameReader::ReadHead(std::string_view& bytes) {
  while (!IsCompleteHead(head_)) {
    if (bytes.empty()) {
      return;
    }
    head_ += bytes.front();
    bytes.remove_prefix(1);
  }
  const int length_field = head_[1] & kLengthBits;
  payload_read_ = 0;
  payload_bytes_ = length_field < kLength16 ? static_cast<uint64_t>(length_field) : 0;
  for (const char byte : head_.substr(2, ExtendedLengthBytes(length_field))) {
    payload_bytes_ = payload_bytes_ << 8 | static_cast<uint8_t>(byte);
  }
  if (!HeadIsAllowed()) {
    return Fail(CloseCode::kProtocolError);
  }
  if ((head_[0] & kControlBit) == 0 && payload_bytes_ > message_bytes_max_ - message_.size()) {
    return Fail(CloseCode::kTooBig);
  }
  if (payload_bytes_ == 0) {
    ReadPayload(bytes);  // The frame is complete, even if no more input follows.
  }
}

void FrameReader::ReadPayload(std::string_view& bytes) {
  const char first = head_[0];
  const bool control = (first & kControlBit) != 0;
  const std::string mask = head_.substr(head_.size() - kMaskBytes);
  const std::string_view part = bytes.substr(0, payload_bytes_ - payload_read_);
  bytes.remove_prefix(part.size());
  for (const char byte : part) {
    (control ? control_ : message_) += static_cast<char>(byte ^ mask[payload_read_++ % kMaskBytes]);
  }
  if (payload_read_ < payload_bytes_) {
    return;
  }
  head_.clear();
  if (control) {
    return OnControlFrame(static_cast<SocketOpcode>(first & kOpcodeBits));
  }
  in_message_ = (first & kFinalBit) == 0;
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
