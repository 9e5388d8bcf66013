// Helpers that build raw HTTP/2 frames. They validate nothing, so tests can use them to violate the
// protocol.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/coding.h"

namespace mainstay::testing {

enum class Http2Type : uint8_t {
  kData = 0,
  kHeaders = 1,
  kRstStream = 3,
  kSettings = 4,
  kPing = 6,
  kGoaway = 7,
  kWindowUpdate = 8,
  kContinuation = 9,
};
inline constexpr uint8_t kEndStream = 1, kAck = 1, kEndHeaders = 4;

// Returns `value` as four big-endian bytes.
inline std::string Be32(uint32_t value) {
  char bytes[4];
  StoreBE32(bytes, value);
  return {bytes, 4};
}

// Returns a frame for stream `id`, which consists of the 9-byte frame header and `payload`.
inline std::string Http2Frame(Http2Type type,
                              uint8_t flags,
                              uint32_t id,
                              std::string_view payload) {
  std::string out = Be32(static_cast<uint32_t>(payload.size())).substr(1);
  out += static_cast<char>(type);
  out += static_cast<char>(flags);
  out += Be32(id);
  out += payload;
  return out;
}

// Returns the first bytes that a client sends: the connection preface and an empty SETTINGS frame.
inline std::string Http2Preface() {
  return "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + Http2Frame(Http2Type::kSettings, 0, 0, "");
}

// Encodes one header field as an HPACK literal, without Huffman coding or indexing. The name and
// the value may each have at most 126 bytes.
inline std::string HpackField(std::string_view name, std::string_view value) {
  std::string out(1, '\0');
  for (const std::string_view part : {name, value}) {
    out += static_cast<char>(part.size());
    out += part;
  }
  return out;
}

// Encodes several header fields with HpackField().
inline std::string HpackFields(
    std::initializer_list<std::pair<std::string_view, std::string_view>> fields) {
  std::string out;
  for (const auto& [name, value] : fields) {
    out += HpackField(name, value);
  }
  return out;
}

// Encodes the pseudo-header fields of a request.
inline std::string HpackRequest(std::string_view method, std::string_view path) {
  return HpackFields(
      {{":method", method}, {":scheme", "http"}, {":path", path}, {":authority", "x"}});
}

}  // namespace mainstay::testing
