// Low-level encoding helpers: little-endian and big-endian integers, the protobuf wire format, and
// hexadecimal text. The protobuf helpers are for the few messages that are encoded or decoded by
// hand for speed.
#pragma once

#include <bit>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

namespace mainstay {

static_assert(std::endian::native == std::endian::little, "little-endian machines only, as etcd");

template <class T>
inline void StoreLE(char* to, T v) {
  std::memcpy(to, &v, sizeof v);
}
template <class T>
inline T LoadLE(const char* from) {
  T v;
  std::memcpy(&v, from, sizeof v);
  return v;
}
inline void StoreBE64(char* to, uint64_t v) {
  StoreLE(to, __builtin_bswap64(v));
}
inline uint64_t LoadBE64(const char* from) {
  return __builtin_bswap64(LoadLE<uint64_t>(from));
}
inline void StoreBE32(char* to, uint32_t v) {
  StoreLE(to, __builtin_bswap32(v));
}
inline uint32_t LoadBE32(const char* from) {
  return __builtin_bswap32(LoadLE<uint32_t>(from));
}
inline void AppendBE64(std::string* to, uint64_t v) {
  char b[8];
  StoreBE64(b, v);
  to->append(b, 8);
}

// ---- Protobuf wire format
inline constexpr size_t kVarintMax = 10;

// Returns the number of bytes in the varint encoding of `v`.
inline size_t VarintSize(uint64_t v) {
  return static_cast<size_t>((63 - __builtin_clzll(v | 1)) * 9 + 73) / 64;
}
// Writes `v` as a varint and returns a pointer just past it.
inline char* PutVarint(char* to, uint64_t v) {
  while (v >= 0x80) {
    *to++ = static_cast<char>(v | 0x80);
    v >>= 7;
  }
  *to++ = static_cast<char>(v);
  return to;
}
inline void AppendVarint(std::string* to, uint64_t v) {
  char b[kVarintMax];
  to->append(b, static_cast<size_t>(PutVarint(b, v) - b));
}

// Reads a varint from [*at, end) into `*v` and advances `*at` past it. Returns false if the varint
// is truncated or does not fit in 64 bits.
inline bool ConsumeVarint(const char** at, const char* end, uint64_t* v) {
  uint64_t out = 0;
  for (unsigned shift = 0; shift < 64 && *at != end; shift += 7) {
    const auto byte = static_cast<unsigned char>(*(*at)++);
    out |= static_cast<uint64_t>(byte & 0x7F) << shift;
    if (byte < 0x80) {
      *v = out;
      return shift < 63 || byte <= 1;
    }
  }
  return false;
}

enum class WireType : uint32_t {
  kVarint = 0,
  kFixed64 = 1,
  kBytes = 2,
  kGroup = 3,
  kGroupEnd = 4,
  kFixed32 = 5
};
constexpr uint32_t WireTag(uint32_t field, WireType type) {
  return field << 3 | static_cast<uint32_t>(type);
}
constexpr uint32_t VarintTag(uint32_t field) {
  return WireTag(field, WireType::kVarint);
}
constexpr uint32_t BytesTag(uint32_t field) {
  return WireTag(field, WireType::kBytes);
}

// Returns the encoded size of a varint field, including its tag. The size is 0 if `v` is 0, because
// proto3 omits zero values.
inline size_t VarintFieldSize(uint32_t field, uint64_t v) {
  return v == 0 ? 0 : VarintSize(WireTag(field, WireType::kVarint)) + VarintSize(v);
}
// Returns the encoded size of a length-delimited field, including its tag. The size is 0 for an
// empty value, which proto3 omits.
inline size_t BytesFieldSize(uint32_t field, size_t length) {
  return length == 0 ? 0
                     : VarintSize(WireTag(field, WireType::kBytes)) + VarintSize(length) + length;
}
// Writes a varint field at `to`, unless `v` is 0. Returns a pointer past the written bytes.
inline char* PutVarintField(char* to, uint32_t field, uint64_t v) {
  return v == 0 ? to : PutVarint(PutVarint(to, WireTag(field, WireType::kVarint)), v);
}
// Writes only the tag and length of a length-delimited field, even if the length is 0.
inline char* PutBytesHead(char* to, uint32_t field, size_t length) {
  return PutVarint(PutVarint(to, WireTag(field, WireType::kBytes)), length);
}
// Writes a length-delimited field at `to`, unless `bytes` is empty. Returns a pointer past the
// written bytes.
inline char* PutBytesField(char* to, uint32_t field, std::string_view bytes) {
  if (bytes.empty()) {
    return to;
  }
  to = PutBytesHead(to, field, bytes.size());
  std::memcpy(to, bytes.data(), bytes.size());
  return to + bytes.size();
}
inline void AppendVarintField(std::string* to, uint32_t field, uint64_t v) {
  if (v != 0) {
    AppendVarint(to, WireTag(field, WireType::kVarint));
    AppendVarint(to, v);
  }
}
// Appends a length-delimited field even if it is empty, because an empty submessage differs from an
// absent one.
inline void AppendBytesField(std::string* to, uint32_t field, std::string_view bytes) {
  AppendVarint(to, WireTag(field, WireType::kBytes));
  AppendVarint(to, bytes.size());
  to->append(bytes);
}

// Iterates over the fields of an encoded protobuf message. It accepts exactly the inputs that Go's
// protobuf library accepts.
//
// Switch on tag() instead of field(), because a known field number with the wrong wire type must be
// treated as an unknown field:
//   WireReader r(bytes);
//   while (r.Next()) switch (r.tag()) { case BytesTag(field::put::kKey): key = r.bytes(); ... }
//   if (!r.ok()) { /* The message is malformed. */ }
class WireReader {
 public:
  // The maximum nesting depth of groups (a deprecated protobuf wire type). Go's protobuf library
  // has the same limit.
  static constexpr size_t kGroupDepthMax = 10'001;

  explicit WireReader(std::string_view in) : at_(in.data()), end_(in.data() + in.size()) {}
  // Advances to the next field. Returns false at the end of the input or if the input is malformed.
  // Call ok() to tell these cases apart. A group is reported as one field without a value, and its
  // content is skipped.
  bool Next() {
    if (at_ == end_) {
      return false;
    }
    uint64_t tag = 0;
    if (!ReadVarint(&tag) || tag > UINT32_MAX || tag >> 3 == 0) {
      return Fail();
    }
    tag_ = static_cast<uint32_t>(tag);
    number_ = 0;
    bytes_ = {};
    if (type() == WireType::kBytes) {
      return ReadBytes() || Fail();
    }
    return (type() == WireType::kVarint ? ReadVarint(&number_) : ReadFixedOrGroup()) || Fail();
  }
  bool ok() const { return ok_; }
  // Returns true if every tag, length and varint read so far used its shortest encoding.
  bool minimal() const { return minimal_; }
  uint32_t tag() const { return tag_; }
  uint32_t field() const { return tag_ >> 3; }
  WireType type() const { return static_cast<WireType>(tag_ & 7); }
  // Returns the current field's integer value, or 0 for a length-delimited field.
  uint64_t varint() const { return number_; }
  int64_t i64() const { return static_cast<int64_t>(number_); }
  // Returns the value of an enum or int32 field, which is the low 32 bits of the varint.
  int32_t i32() const { return static_cast<int32_t>(number_); }
  // Returns the content of a length-delimited field as a view into the input. The result is empty
  // for other wire types.
  std::string_view bytes() const { return bytes_; }

 private:
  bool ReadVarint(uint64_t* v) {
    if (at_ != end_ && static_cast<unsigned char>(*at_) < 0x80) {
      *v = static_cast<unsigned char>(*at_++);
      return true;
    }
    if (!ConsumeVarint(&at_, end_, v)) {
      return false;
    }
    minimal_ = minimal_ && at_[-1] != 0;
    return true;
  }
  bool ReadBytes() {
    uint64_t length = 0;
    if (!ReadVarint(&length) || length > static_cast<uint64_t>(end_ - at_)) {
      return false;
    }
    bytes_ = {at_, static_cast<size_t>(length)};
    at_ += length;
    return true;
  }
  bool Fail() {
    ok_ = false;
    at_ = end_;
    return false;
  }
  bool ReadFixedOrGroup();
  bool ReadFixed(WireType type);
  bool SkipGroup();

  const char* at_;
  const char* end_;
  bool ok_ = true;
  bool minimal_ = true;
  uint32_t tag_ = 0;
  uint64_t number_ = 0;
  std::string_view bytes_;
};

// Calls `add(uint64_t)` for each value of a repeated varint field, whether packed or unpacked.
// `field` is a reader that is positioned at the field. Returns false as soon as `add` returns false
// or a value is malformed. A fixed-width field or a group yields no values.
template <class Add>
bool ForEachVarint(const WireReader& field, Add add) {
  if (field.type() == WireType::kVarint) {
    return add(field.varint());
  }
  const char* at = field.bytes().data();
  const char* const end = at + field.bytes().size();
  while (at != end) {
    uint64_t value = 0;
    if (!ConsumeVarint(&at, end, &value) || !add(value)) {
      return false;
    }
  }
  return true;
}

// ---- Hexadecimal text

// Returns `bytes` as lowercase hex, with two digits per byte.
std::string Hex(std::string_view bytes);
// Decodes the output of Hex(). Returns nullopt if `text` is not an even number of hex digits.
std::optional<std::string> Unhex(std::string_view text);
// Returns `id` in lowercase hex without leading zeros, the way etcd prints IDs.
std::string HexId(uint64_t id);

}  // namespace mainstay
