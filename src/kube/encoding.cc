#include "kube/encoding.h"

#include <zlib.h>

#include <algorithm>
#include <vector>

#include "absl/strings/str_split.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"

namespace mainstay::kube {
namespace {

// A frame consists of the magic, the algorithm, a CRC-32C of all other bytes, and the body. A
// compressed body has the size of the object as a varint, and then a raw DEFLATE stream.
constexpr std::string_view kFrameMagic("\0k8s", 4);
constexpr size_t kAlgorithmAt = 4, kChecksumAt = 5, kBodyAt = 9;
constexpr char kVerbatim = 0, kDeflate = 1;
constexpr uint32_t kContentEncodingField = 3;  // In runtime.Unknown.
// A DEFLATE block costs time even if it is empty, so the number of blocks is limited too.
constexpr size_t kBytesPerBlock = 4096, kExtraBlocks = 8;

struct Frame {
  char algorithm;
  uint64_t size;
  std::string_view data;
};

std::optional<Frame> ParseFrame(std::string_view value) {
  if (!value.starts_with(kFrameMagic) || value.size() < kBodyAt) {
    return std::nullopt;
  }
  const char* at = value.data() + kBodyAt;
  const char* const end = value.data() + value.size();
  uint64_t size = value.size() - kBodyAt;
  if (value[kAlgorithmAt] == kDeflate && !ConsumeVarint(&at, end, &size)) {
    return std::nullopt;
  }
  return Frame{value[kAlgorithmAt], size, std::string_view(at, end)};
}

// Fills all of `out` from `stream`. Returns false if that fails, or if `whole` is true and the
// stream does not end there.
bool Inflate(std::string_view stream, bool whole, std::string& out) {
  z_stream z{};
  if (inflateInit2(&z, -MAX_WBITS) != Z_OK) {
    return false;
  }
  z.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(stream.data()));
  z.avail_in = static_cast<uInt>(stream.size());
  z.next_out = reinterpret_cast<Bytef*>(out.data());
  z.avail_out = static_cast<uInt>(out.size());
  int result = Z_OK;
  for (size_t blocks = out.size() / kBytesPerBlock + kExtraBlocks;
       blocks > 0 && result == Z_OK && (whole || z.avail_out > 0); --blocks) {
    result = inflate(&z, Z_BLOCK);
  }
  inflateEnd(&z);
  return z.avail_out == 0 && (whole ? result == Z_STREAM_END && z.avail_in == 0 : result == Z_OK);
}

Encoding EncodingOf(std::string_view bytes) {
  if (bytes.starts_with(kProtobufMagic)) {
    for (WireReader reader(bytes.substr(kProtobufMagic.size())); reader.Next();) {
      if (reader.tag() == BytesTag(kContentEncodingField) && !reader.bytes().empty()) {
        return Encoding::kUnknown;
      }
    }
    return Encoding::kProtobuf;
  }
  if (bytes.starts_with('{')) {
    return Encoding::kJson;
  }
  if (bytes.starts_with("\xd9\xd9\xf7")) {
    return Encoding::kCbor;
  }
  if (bytes.starts_with("k8s:enc:")) {
    return Encoding::kEncrypted;
  }
  if (bytes.starts_with("k8s:")) {
    // Text such as "k8s:prod" belongs to another application.
    const auto is_binary = [](char c) {
      return static_cast<uint8_t>(c) < ' ' && (c < '\t' || c > '\r');
    };
    return std::ranges::any_of(bytes, is_binary) ? Encoding::kUnknown : Encoding::kOther;
  }
  // The last byte of kProtobufMagic is reserved for the numbers of further encodings.
  const bool numbered = bytes.size() > kProtobufMagic.size() && bytes.starts_with("k8s") &&
                        static_cast<uint8_t>(bytes[3]) < '\t';
  return numbered || bytes.starts_with(kFrameMagic) ? Encoding::kUnknown : Encoding::kOther;
}

}  // namespace

std::string EncryptionKeyOf(std::string_view value) {
  // The value has the form k8s:enc:PROVIDER:VERSION:NAME:DATA.
  const std::vector<std::string> parts =
      absl::StrSplit(std::string(value), absl::MaxSplits(':', 5));
  if (!value.starts_with("k8s:enc:") || parts.size() < 6) {
    return "";
  }
  std::string prefix(value.substr(0, value.size() - parts[5].size()));
  if (parts[2] != "kms") {
    return prefix;
  }
  // NAME is that of the plugin. In KMS v2, DATA is a message whose second field identifies the key.
  for (WireReader reader(parts[5]); parts[3] == "v2" && reader.Next();) {
    if (reader.field() == 2 && !reader.bytes().empty()) {
      return prefix.append(reader.bytes());
    }
  }
  return "";
}

std::optional<size_t> FramedSize(std::string_view value) {
  const std::optional<Frame> frame = ParseFrame(value);
  return frame ? std::optional(std::min<size_t>(frame->size, kPlainBytesMax)) : std::nullopt;
}

PlainValue::PlainValue(std::string_view value, size_t bytes_max) : bytes_(value) {
  const std::optional<Frame> frame = ParseFrame(value);
  if (frame && LoadLE<uint32_t>(value.data() + kChecksumAt) ==
                   Crc32cExtend(Crc32c(value.substr(0, kChecksumAt)), value.substr(kBodyAt))) {
    if (frame->algorithm == kVerbatim) {
      bytes_ = frame->data;
    } else if (frame->algorithm == kDeflate && frame->size <= kPlainBytesMax) {
      buffer_.resize(std::min<size_t>(frame->size, bytes_max));
      if (Inflate(frame->data, frame->size <= bytes_max, buffer_)) {
        bytes_ = buffer_;
        truncated_ = frame->size > bytes_max;
      }
    }
  }
  if (const Encoding found = EncodingOf(bytes_); !frame || found != Encoding::kOther) {
    encoding_ = found;
  }
}

}  // namespace mainstay::kube
