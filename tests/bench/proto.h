// Writes protobuf messages field by field, without a schema.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace mainstay::bench {

using StringMap = std::map<std::string, std::string>;

// A message under construction. Each method appends a field and returns the message. Empty and zero
// fields are written too, as Kubernetes writes them.
class Proto {
 public:
  Proto& Int(uint32_t field, int64_t value) {
    Varint(field << 3);
    Varint(static_cast<uint64_t>(value));
    return *this;
  }
  Proto& Text(uint32_t field, std::string_view value) {
    Varint(field << 3 | 2);
    Varint(value.size());
    bytes_ += value;
    return *this;
  }
  Proto& Message(uint32_t field, const Proto& value) { return Text(field, value.bytes_); }
  Proto& Map(uint32_t field, const StringMap& entries) {
    for (const auto& [key, value] : entries) {
      Message(field, Proto().Text(1, key).Text(2, value));
    }
    return *this;
  }
  // Appends all fields of `other`.
  Proto& Append(const Proto& other) {
    bytes_ += other.bytes_;
    return *this;
  }
  const std::string& bytes() const { return bytes_; }
  // Returns the encoded message and leaves this one empty.
  std::string Take() { return std::move(bytes_); }

 private:
  void Varint(uint64_t value) {
    for (; value >= 0x80; value >>= 7) {
      bytes_ += static_cast<char>(value | 0x80);
    }
    bytes_ += static_cast<char>(value);
  }

  std::string bytes_;
};

}  // namespace mainstay::bench
