#include "kube/objects.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/text.h"

namespace mainstay::kube {
namespace {

constexpr std::string_view kProtobufMagic("k8s\0", 4);
constexpr std::string_view kEncryptedMagic = "k8s:enc:";
constexpr std::string_view kCborMagic = "\xd9\xd9\xf7";
constexpr uint32_t kTypeMetaField = 1;           // In runtime.Unknown.
constexpr uint32_t kRawObjectField = 2;          // In runtime.Unknown.
constexpr uint32_t kMetadataField = 1;           // In every object.
constexpr uint32_t kDeletionTimestampField = 9;  // In ObjectMeta.
constexpr uint32_t kUidField = 5;                // In ObjectMeta.
constexpr uint32_t kOwnersField = 13;            // In ObjectMeta.
constexpr uint32_t kOwnerKindField = 1;          // In OwnerReference.
constexpr uint32_t kOwnerNameField = 3;          // In OwnerReference.
constexpr uint32_t kOwnerUidField = 4;           // In OwnerReference.
constexpr uint32_t kManagedFieldsField = 17;     // In ObjectMeta.
constexpr uint32_t kManagerField = 1;            // In ManagedFieldsEntry.
constexpr uint32_t kManagedTimeField = 4;        // In ManagedFieldsEntry.
constexpr uint32_t kSecondsField = 1;            // In Time.
constexpr size_t kManagerBytesMax = 128;         // The API server enforces the same limit.
constexpr size_t kManagersMax = 3;

// Returns the first length-delimited field `number` of `message`, or an empty string.
std::string_view FirstField(std::string_view message, uint32_t number) {
  for (WireReader reader(message); reader.Next();) {
    if (reader.tag() == BytesTag(number)) {
      return reader.bytes();
    }
  }
  return {};
}

// Returns the ObjectMeta of a value that starts with kProtobufMagic, or an empty string.
std::string_view ProtobufMetadata(std::string_view value) {
  return FirstField(FirstField(value.substr(kProtobufMagic.size()), kRawObjectField),
                    kMetadataField);
}

ObjectMetadata ReadProtobufMetadata(std::string_view metadata) {
  ObjectMetadata out{.is_object = true,
                     .terminating = !FirstField(metadata, kDeletionTimestampField).empty(),
                     .uid = std::string(FirstField(metadata, kUidField))};
  for (WireReader reader(metadata); reader.Next();) {
    if (reader.tag() == BytesTag(kOwnersField)) {
      const auto text = [&](uint32_t number) {
        return std::string(FirstField(reader.bytes(), number));
      };
      out.owners.push_back({text(kOwnerKindField), text(kOwnerNameField), text(kOwnerUidField)});
    }
  }
  return out;
}

ObjectMetadata ReadJsonMetadata(std::string_view value) {
  if (value.find(R"("apiVersion":")") == std::string_view::npos) {
    return {};
  }
  const Json object(value);
  if (!object.ok()) {  // The object may only be nested too deeply for the parser.
    return {.is_object = true, .terminating = MayBeTerminatingObject(value)};
  }
  const Json metadata = object["metadata"];
  const Json deletion = metadata["deletionTimestamp"];
  ObjectMetadata out{.is_object = true,
                     .terminating = deletion.exists() && !deletion.is_null(),
                     .uid = metadata["uid"].String()};
  for (const Json& owner : metadata["ownerReferences"].Items()) {
    out.owners.push_back({owner["kind"].String(), owner["name"].String(), owner["uid"].String()});
  }
  // A manifest that another application stores has no UID.
  return out.uid.empty() ? ObjectMetadata{} : out;
}

// Collects the managers of the managedFields entries that have the latest time.
template <class Time>
class LatestManagers {
 public:
  void Add(std::string_view manager, const Time& time) {
    if (manager.empty() || time < latest_) {
      return;
    }
    if (latest_ < time) {
      latest_ = time;
      names_.clear();
    }
    manager = manager.substr(0, kManagerBytesMax);
    if (names_.size() < kManagersMax && std::ranges::find(names_, manager) == names_.end()) {
      names_.emplace_back(manager);
    }
  }
  std::string Text() const { return Join(names_, ","); }

 private:
  Time latest_{};
  std::vector<std::string> names_;
};

std::string LastProtobufManager(std::string_view value) {
  LatestManagers<int64_t> managers;
  for (WireReader metadata(ProtobufMetadata(value)); metadata.Next();) {
    if (metadata.tag() == BytesTag(kManagedFieldsField)) {
      WireReader time(FirstField(metadata.bytes(), kManagedTimeField));
      const bool has_seconds = time.Next() && time.tag() == VarintTag(kSecondsField);
      managers.Add(FirstField(metadata.bytes(), kManagerField), has_seconds ? time.i64() : 0);
    }
  }
  return managers.Text();
}

std::string LastJsonManager(std::string_view value) {
  // The times are in UTC and have a fixed width, so they can be compared as text.
  LatestManagers<std::string> managers;
  for (const Json& entry : Json(value)["metadata"]["managedFields"].Items()) {
    managers.Add(entry["manager"].String(), entry["time"].String());
  }
  return managers.Text();
}

}  // namespace

bool MayBeTerminatingObject(std::string_view value) {
  if (value.starts_with(kProtobufMagic)) {
    return !FirstField(ProtobufMetadata(value), kDeletionTimestampField).empty();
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

std::string LastManagerOf(std::string_view value) {
  if (value.starts_with(kProtobufMagic)) {
    return LastProtobufManager(value);
  }
  if (value.starts_with('{')) {
    return LastJsonManager(value);
  }
  return value.starts_with(kEncryptedMagic) ? "(encrypted)" : "";
}

std::string_view ObjectFieldAt(std::string_view value, std::initializer_list<uint32_t> path) {
  if (!value.starts_with(kProtobufMagic)) {
    return {};
  }
  value = FirstField(value.substr(kProtobufMagic.size()), kRawObjectField);
  for (const uint32_t number : path) {
    value = FirstField(value, number);
  }
  return value;
}

ObjectMetadata ReadObjectMetadata(std::string_view value) {
  if (value.starts_with(kProtobufMagic)) {
    return ReadProtobufMetadata(ProtobufMetadata(value));
  }
  if (value.starts_with('{')) {
    return ReadJsonMetadata(value);
  }
  if (value.starts_with(kCborMagic)) {
    const bool is_object = value.find("apiVersion") != std::string_view::npos;
    return {.is_object = is_object, .terminating = is_object && MayBeTerminatingObject(value)};
  }
  const bool encrypted = value.starts_with(kEncryptedMagic);
  return {.is_object = encrypted, .encrypted = encrypted};
}

bool IsEncrypted(std::string_view value) {
  return value.starts_with(kEncryptedMagic);
}

std::optional<Envelope> ReadEnvelope(std::string_view value) {
  if (!value.starts_with(kProtobufMagic)) {
    return std::nullopt;
  }
  Envelope out{.whole = value.substr(kProtobufMagic.size())};
  for (WireReader reader(out.whole); reader.Next();) {
    if (reader.tag() == BytesTag(kTypeMetaField)) {
      out.type = reader.bytes();
    } else if (reader.tag() == BytesTag(kRawObjectField)) {
      out.object = reader.bytes();
    }
  }
  return out;
}

}  // namespace mainstay::kube
