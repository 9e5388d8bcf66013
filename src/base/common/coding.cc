#include "base/common/coding.h"

#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"

#include "base/common/status.h"
#include "base/common/text.h"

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
    // Inside a protobuf group, Go's decoder accepts field numbers up to 2^31 - 1 instead of the
    // usual 2^29 - 1. Apply the same limit, so that this reader accepts the same inputs as etcd.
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
  return absl::BytesToHexString(ToAbsl(bytes));
}

std::optional<std::string> Unhex(std::string_view text) {
  std::string out;
  for (; !text.empty(); text.remove_prefix(2)) {
    const std::optional<uint8_t> byte = ToInteger<uint8_t>(text.substr(0, 2), 16);
    if (text.size() < 2 || !byte) {
      return std::nullopt;
    }
    out.push_back(static_cast<char>(*byte));
  }
  return out;
}

std::string HexId(uint64_t id) {
  return absl::StrCat(absl::Hex(id));
}

}  // namespace mainstay
