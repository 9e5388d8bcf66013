#include "base/x509/der.h"

#include <bit>

namespace mainstay::x509 {
namespace {

// Returns 0 if `at` is beyond the end.
uint8_t ByteAt(std::string_view bytes, size_t at) {
  return at < bytes.size() ? static_cast<uint8_t>(bytes[at]) : 0;
}

}  // namespace

DerReader DerReader::Read() {
  const bool one_byte_tag = (ByteAt(rest_, 0) & 0x1f) != 0x1f;
  Require(one_byte_tag);
  size_t header = 2;
  size_t length = ByteAt(rest_, 1);
  if (length >= 0x80) {  // The byte says how many bytes the length has.
    const size_t length_bytes = length - 0x80;
    length = 0;
    for (size_t i = 0; i < length_bytes; ++i) {
      length = length << 8 | ByteAt(rest_, header++);
    }
    const bool shortest_form = length >= 0x80 && ByteAt(rest_, 2) != 0;
    Require(length_bytes <= 4 && shortest_form);
  }
  Require(header <= rest_.size() && length <= rest_.size() - header);
  if (*failed_) {
    return Nested({});
  }
  DerReader contents = Nested(rest_.substr(header, length));
  contents.element_ = rest_.substr(0, header + length);
  rest_.remove_prefix(header + length);
  return contents;
}

DerReader DerReader::Read(uint8_t tag) {
  Require(NextIs(tag));
  return Read();
}

bool DerReader::ReadFlag() {
  if (!NextIs(kBoolean)) {
    return false;
  }
  const std::string_view bytes = Read().rest();
  const uint8_t value = ByteAt(bytes, 0);
  Require(bytes.size() == 1 && (value == 0 || value == 0xff));
  return value != 0;
}

std::string_view DerReader::ReadBigInteger(uint8_t tag) {
  const std::string_view bytes = Read(tag).rest();
  const uint8_t sign_of_second_byte = ByteAt(bytes, 1) >= 0x80 ? 0xff : 0;
  const bool padded = bytes.size() > 1 && ByteAt(bytes, 0) == sign_of_second_byte;
  Require(!bytes.empty() && !padded);
  return bytes;
}

int64_t DerReader::ReadInteger(uint8_t tag) {
  const std::string_view bytes = ReadBigInteger(tag);
  Require(bytes.size() <= sizeof(int64_t));
  uint64_t value = ByteAt(bytes, 0) >= 0x80 ? UINT64_MAX : 0;
  for (const char byte : bytes) {
    value = value << 8 | static_cast<uint8_t>(byte);
  }
  return static_cast<int64_t>(value);
}

std::string_view DerReader::ReadOid(size_t bits_max) {
  const std::string_view bytes = Read(kOid).rest();
  // Each byte has seven bits of a number. Its high bit says that the number continues.
  bool continues = false;
  size_t bits = 0;
  for (const char c : bytes) {
    const auto byte = static_cast<uint8_t>(c);
    Require(continues || byte != 0x80);
    bits = continues ? bits + 7 : static_cast<size_t>(std::bit_width(byte & 0x7fU));
    Require(bits <= bits_max);
    continues = byte >= 0x80;
  }
  Require(!bytes.empty() && !continues);
  return bytes;
}

std::string_view DerReader::ReadBits(bool whole_bytes) {
  const std::string_view bytes = Read(kBitString).rest();
  const int unused_bits = ByteAt(bytes, 0);
  Require(!bytes.empty() && unused_bits <= (whole_bytes || bytes.size() == 1 ? 0 : 7));
  if (*failed_) {
    return {};
  }
  Require(std::countr_zero(static_cast<uint8_t>(bytes.back())) >= unused_bits);
  return bytes.substr(1);
}

}  // namespace mainstay::x509
