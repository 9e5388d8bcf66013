#include "member/space/kubernetes_values.h"

#include <cstdint>

#include "base/common/coding.h"

namespace mainstay::server {
namespace {

constexpr std::string_view kProtobufMagic("k8s\0", 4);
constexpr std::string_view kEncryptedMagic = "k8s:enc:";
constexpr std::string_view kCborMagic = "\xd9\xd9\xf7";
constexpr uint32_t kRawObjectField = 2;          // In runtime.Unknown.
constexpr uint32_t kMetadataField = 1;           // In every object.
constexpr uint32_t kDeletionTimestampField = 9;  // In ObjectMeta.

// Returns the first length-delimited field `number` of `message`, or an empty string.
std::string_view FirstField(std::string_view message, uint32_t number) {
  for (WireReader reader(message); reader.Next();) {
    if (reader.tag() == BytesTag(number)) {
      return reader.bytes();
    }
  }
  return {};
}

}  // namespace

bool MayBeTerminatingObject(std::string_view value) {
  if (value.starts_with(kProtobufMagic)) {
    const std::string_view object =
        FirstField(value.substr(kProtobufMagic.size()), kRawObjectField);
    return !FirstField(FirstField(object, kMetadataField), kDeletionTimestampField).empty();
  }
  // Custom resources are stored as JSON or CBOR. A search for the field's name can also match
  // elsewhere in the object. That is tolerable, because the reserve is bounded.
  if (value.starts_with('{')) {
    return value.find(R"("deletionTimestamp":")") != std::string_view::npos;
  }
  if (value.starts_with(kCborMagic)) {
    return value.find("deletionTimestamp") != std::string_view::npos;
  }
  return value.starts_with(kEncryptedMagic);
}

}  // namespace mainstay::server
