#include "kube/objects.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/text.h"
#include "base/common/utf8.h"
#include "kube/encoding.h"

namespace mainstay::kube {
namespace {

// MayBeTerminatingObject() decompresses only this much, because it runs on the event loops.
constexpr size_t kPeekedBytesMax = 16 << 10;
constexpr uint32_t kApiVersionField = 1;         // In TypeMeta.
constexpr uint32_t kKindField = 2;               // In TypeMeta.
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

// Returns the beginning of the field `number`, given the beginning of a message whose fields are in
// ascending order. The result is empty if the field is absent, and nullopt if that is unknown.
std::optional<std::string_view> PeekField(std::string_view message, uint32_t number) {
  const char* at = message.data();
  const char* const end = at + message.size();
  for (uint64_t tag = 0, size = 0;
       ConsumeVarint(&at, end, &tag) && ConsumeVarint(&at, end, &size);) {
    if (tag >> 3 > number) {
      return std::string_view();
    }
    if (static_cast<WireType>(tag & 7) == WireType::kBytes) {
      const std::string_view bytes = std::string_view(at, end).substr(0, size);
      if (tag == BytesTag(number)) {
        return bytes.empty() ? std::nullopt : std::optional(bytes);
      }
      at += bytes.size();
    }
  }
  return std::nullopt;
}

// Returns true if the beginning of a protobuf object shows that it has no deletionTimestamp.
bool BeginsLiveProtobuf(std::string_view start) {
  const auto object = PeekField(start.substr(kProtobufMagic.size()), kRawObjectField).value_or("");
  if (const std::string_view whole = FirstField(object, kMetadataField); !whole.empty()) {
    return FirstField(whole, kDeletionTimestampField).empty();
  }
  return PeekField(PeekField(object, kMetadataField).value_or(""), kDeletionTimestampField) == "";
}

// Returns true if the beginning of a JSON object extends beyond the place of its deletionTimestamp.
bool PassesJsonTimestamp(std::string_view start) {
  return start.substr(0, start.find('{', 1)).ends_with(R"("metadata":)") &&
         (start.find(R"("managedFields":[)") != std::string_view::npos ||
          start.find(R"(},"spec":)") != std::string_view::npos);
}

}  // namespace

bool MayBeTerminatingObject(std::string_view value) {
  const PlainValue plain(value, kPeekedBytesMax);
  const std::string_view bytes = plain.bytes();
  switch (plain.encoding()) {
    case Encoding::kProtobuf:
      return plain.truncated()
                 ? !BeginsLiveProtobuf(bytes)
                 : !FirstField(ProtobufMetadata(bytes), kDeletionTimestampField).empty();
    // Custom resources are stored as JSON or CBOR. A search for the field's name can also match
    // elsewhere in the object. That is tolerable, because the reserve is bounded.
    case Encoding::kJson:
      return bytes.find(R"("deletionTimestamp":")") != std::string_view::npos ||
             (plain.truncated() && !PassesJsonTimestamp(bytes));
    case Encoding::kCbor:
      return plain.truncated() || bytes.find("deletionTimestamp") != std::string_view::npos;
    default:
      return plain.encoding() != Encoding::kOther;
  }
}

std::string LastManagerOf(std::string_view value) {
  switch (const PlainValue plain(value); plain.encoding()) {
    case Encoding::kProtobuf:
      return LastProtobufManager(plain.bytes());
    case Encoding::kJson:
      return LastJsonManager(plain.bytes());
    case Encoding::kEncrypted:
      return "(encrypted)";
    case Encoding::kUnknown:
      return "(unknown encoding)";
    default:
      return "";
  }
}

std::string ObjectFieldAt(std::string_view value, std::initializer_list<uint32_t> path) {
  const PlainValue plain(value);
  if (plain.encoding() != Encoding::kProtobuf) {
    return {};
  }
  std::string_view field = FirstField(plain.bytes().substr(kProtobufMagic.size()), kRawObjectField);
  for (const uint32_t number : path) {
    field = FirstField(field, number);
  }
  return std::string(field);
}

ObjectMetadata ReadObjectMetadata(std::string_view value) {
  const PlainValue plain(value);
  const std::string_view bytes = plain.bytes();
  switch (plain.encoding()) {
    case Encoding::kProtobuf:
      return ReadProtobufMetadata(ProtobufMetadata(bytes));
    case Encoding::kJson:
      return ReadJsonMetadata(bytes);
    case Encoding::kCbor: {
      const bool is_object = bytes.find("apiVersion") != std::string_view::npos;
      return {.is_object = is_object, .terminating = is_object && MayBeTerminatingObject(bytes)};
    }
    case Encoding::kOther:
      return {.opaque = bytes.find('\0') != std::string_view::npos || !ValidUtf8(bytes)};
    default:
      return {.is_object = true, .opaque = true};
  }
}

bool IsNamespaceObject(std::string_view value) {
  const PlainValue plain(value);
  if (plain.encoding() == Encoding::kJson) {
    const Json object(plain.bytes());
    return object["apiVersion"].String() == "v1" && object["kind"].String() == "Namespace";
  }
  const std::string_view type = ReadEnvelope(plain.bytes()).value_or(Envelope()).type;
  return FirstField(type, kApiVersionField) == "v1" && FirstField(type, kKindField) == "Namespace";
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
