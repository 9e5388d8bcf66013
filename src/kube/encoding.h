// Recognizes how an API server has encoded a stored value, and undoes its compression. Since
// Kubernetes 1.38, an object can be stored in a frame, which has a checksum and may be compressed.
//
// Threads     All functions are thread-safe.
// Limits      Decompression takes time and memory in proportion to the caller's limit.
// Sources     KEP-6264, "Storage object compression".
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace mainstay::kube {

inline constexpr std::string_view kProtobufMagic("k8s\0", 4);
// The API server compresses no larger object.
inline constexpr size_t kPlainBytesMax = 2 << 20;

enum class Encoding : uint8_t {
  kProtobuf,
  kJson,  // Other applications write JSON and CBOR too.
  kCbor,
  kEncrypted,
  kUnknown,  // The value has one of Kubernetes' markers, but is damaged or in a newer format.
  kOther,    // Nothing in the value points to Kubernetes.
};

// Returns the size of the object in the frame `value`, or nullopt if `value` is not a frame. The
// result is what the frame claims, but at most kPlainBytesMax. Does not decompress.
std::optional<size_t> FramedSize(std::string_view value);

// Returns a text that names the provider and the key with which an API server has encrypted `value`.
// Returns "" if the value is not encrypted or does not name its key, as under KMS v1.
std::string EncryptionKeyOf(std::string_view value);

// A stored value without its frame.
class PlainValue {
 public:
  // Decompresses at most the first `bytes_max` bytes. `value` must outlive this object.
  explicit PlainValue(std::string_view value, size_t bytes_max = kPlainBytesMax);
  PlainValue(const PlainValue&) = delete;
  PlainValue& operator=(const PlainValue&) = delete;

  Encoding encoding() const { return encoding_; }
  // Returns the content of the frame, or the value itself if it is not a readable frame.
  std::string_view bytes() const { return bytes_; }
  // Returns true if `bytes_max` has cut off the end of bytes().
  bool truncated() const { return truncated_; }

 private:
  std::string buffer_;
  std::string_view bytes_;
  Encoding encoding_ = Encoding::kUnknown;
  bool truncated_ = false;
};

}  // namespace mainstay::kube
