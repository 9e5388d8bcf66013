#include "common/coding.h"

#include <array>
#include <vector>

namespace mainstay {

bool WireReader::ReadFixedOrGroup() {
  return type() == WireType::kGroup ? SkipGroup() : ReadFixed(type());
}

bool WireReader::ReadFixed(WireType type) {
  const size_t size = type == WireType::kFixed64 ? 8 : type == WireType::kFixed32 ? 4 : 0;
  if (size == 0 || size > static_cast<size_t>(end_ - at_)) {
    return false;
  }
  std::memcpy(&number_, at_, size);
  at_ += size;
  return true;
}

bool WireReader::SkipGroup() {
  std::vector<uint64_t> open{field()};
  bool ok = true;
  while (ok && !open.empty()) {
    // Inside a group Go allows field numbers up to 2^31 - 1, not only up to 2^29 - 1.
    uint64_t tag = 0;
    if (!ReadVarint(&tag) || tag >> 3 == 0 || tag >> 3 > INT32_MAX) {
      return false;
    }
    switch (const auto type = static_cast<WireType>(tag & 7)) {
      case WireType::kGroup:
        open.push_back(tag >> 3);
        ok = open.size() <= kGroupDepthMax;
        break;
      case WireType::kGroupEnd:
        ok = open.back() == tag >> 3;
        open.pop_back();
        break;
      case WireType::kVarint:
        ok = ReadVarint(&number_);
        break;
      case WireType::kBytes:
        ok = ReadBytes();
        break;
      default:
        ok = ReadFixed(type);
        break;
    }
  }
  number_ = 0;
  bytes_ = {};
  return ok;
}

std::string Hex(std::string_view bytes) {
  static constexpr std::string_view kDigits = "0123456789abcdef";
  std::string out;
  out.reserve(bytes.size() * 2);
  for (const char c : bytes) {
    out.push_back(kDigits[static_cast<unsigned char>(c) >> 4]);
    out.push_back(kDigits[static_cast<unsigned char>(c) & 15]);
  }
  return out;
}

namespace {
int Nibble(char c) {
  if (c >= '0' && c <= '9') {
    return c - '0';
  }
  if (c >= 'a' && c <= 'f') {
    return c - 'a' + 10;
  }
  if (c >= 'A' && c <= 'F') {
    return c - 'A' + 10;
  }
  return -1;
}
}  // namespace

std::optional<std::string> Unhex(std::string_view text) {
  if (text.size() % 2 != 0) {
    return std::nullopt;
  }
  std::string out;
  out.reserve(text.size() / 2);
  for (size_t i = 0; i < text.size(); i += 2) {
    const int high = Nibble(text[i]);
    const int low = Nibble(text[i + 1]);
    if (high < 0 || low < 0) {
      return std::nullopt;
    }
    out.push_back(static_cast<char>(high << 4 | low));
  }
  return out;
}

std::string HexId(uint64_t id) {
  std::array<char, 17> text{};
  const int length =
      snprintf(text.data(), text.size(), "%llx", static_cast<unsigned long long>(id));
  return {text.data(), static_cast<size_t>(length)};
}

}  // namespace mainstay
