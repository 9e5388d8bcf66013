// Reads values in ASN.1's Distinguished Encoding Rules (DER).
//
// Role        OpenSSL's decoder accepts encodings that Go refuses, and refuses some extensions that
//             Go accepts. The fields that decide a verification are therefore read with this class.
// Errors      A failed read sets a flag that a reader shares with the readers of its elements, and
//             returns an empty value. The caller checks the flag once, after all reads.
// Ownership   The bytes and the flag must outlive the reader.
#pragma once

#include <cstdint>
#include <string_view>

namespace mainstay::x509 {

class DerReader {
 public:
  static constexpr uint8_t kBoolean = 1, kInteger = 2, kBitString = 3, kOctetString = 4, kOid = 6,
                           kSequence = 0x30, kSet = 0x31;
  // Return the tag of the field [number], for a primitive and for a constructed value.
  static constexpr uint8_t Field(uint8_t number) { return 0x80 | number; }
  static constexpr uint8_t NestedField(uint8_t number) { return 0xa0 | number; }

  DerReader(std::string_view bytes, bool* failed) : rest_(bytes), failed_(failed) {}

  // Returns the bytes that have not been read.
  std::string_view rest() const { return rest_; }
  // For a reader that Read() has returned, these are the element's tag and its whole encoding.
  uint8_t tag() const { return element_.empty() ? 0 : static_cast<uint8_t>(element_[0]); }
  std::string_view element() const { return element_; }

  // Returns true if bytes remain and no read has failed.
  bool More() const { return !rest_.empty() && !*failed_; }
  // Returns true if the next element has the given tag.
  bool NextIs(uint8_t tag) const { return More() && static_cast<uint8_t>(rest_[0]) == tag; }
  // Records a failure unless `condition` holds.
  void Require(bool condition) const { *failed_ = *failed_ || !condition; }
  // Returns a reader of `bytes` that shares this reader's flag.
  DerReader Nested(std::string_view bytes) const { return {bytes, failed_}; }

  // Consumes the next element, and returns a reader of its contents.
  DerReader Read();
  DerReader Read(uint8_t tag);
  // Like Read(), but returns an empty reader if the next element has another tag.
  DerReader ReadOptional(uint8_t tag) { return NextIs(tag) ? Read() : Nested({}); }

  // Reads a BOOLEAN that may be absent, and is then false.
  bool ReadFlag();
  // Returns the bytes of an INTEGER of any size, in big-endian two's complement.
  std::string_view ReadBigInteger(uint8_t tag = kInteger);
  int64_t ReadInteger(uint8_t tag = kInteger);
  // Returns the encoded contents of an OBJECT IDENTIFIER. Each of its numbers must fit into
  // `bits_max` bits.
  std::string_view ReadOid(size_t bits_max = 31);
  // Returns the bytes of a BIT STRING. If `whole_bytes` is set, the last byte must be full.
  std::string_view ReadBits(bool whole_bytes);

 private:
  std::string_view rest_;
  std::string_view element_;
  bool* failed_;
};

}  // namespace mainstay::x509
