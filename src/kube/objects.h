// Interprets the values that a Kubernetes API server writes. Any client can write such values, so
// all functions accept arbitrary bytes. All but ReadEnvelope() look inside frames (encoding.h).
//
// Threads     All functions are thread-safe.
// Sources     Kubernetes API concepts, "Kubernetes Protobuf encoding", and ObjectMeta in
//             k8s.io/apimachinery/pkg/apis/meta/v1/generated.proto.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay::kube {

// Returns true if `value` may be a Kubernetes object whose deletion has begun. Such an object has a
// deletionTimestamp, and is updated until its finalizers and its grace period have ended. The result
// is also true if the object is encrypted or has an unknown encoding. At most 16 KiB are
// decompressed, and the result is true if they do not decide the question.
bool MayBeTerminatingObject(std::string_view value);

// Returns the manager of the newest entry in the object's managedFields, which is the client that changed
// the object last. Up to three managers of the same second are joined by commas. The result is
// "(encrypted)" or "(unknown encoding)" for such objects. Otherwise it is empty unless `value` is a
// protobuf or JSON object with such entries. It is not escaped.
std::string LastManagerOf(std::string_view value);

// Returns the string or message that the field numbers in `path` lead to in a protobuf object. For
// example, {1, 5} is metadata.uid. Returns an empty string if the field is absent or `value` has another
// encoding.
std::string ObjectFieldAt(std::string_view value, std::initializer_list<uint32_t> path);

// The parts of an object's metadata that concern its deletion.
struct ObjectMetadata {
  struct Owner {
    std::string kind, name, uid;
  };
  bool is_object = false;  // True if the value alone shows that it is a Kubernetes object.
  // True if the value is encrypted or in an unknown binary encoding, so that all following fields
  // are unknown. Unless `is_object` is true, only its key can tell whether it is an object.
  bool opaque = false;
  bool terminating = false;  // True if the object has a deletionTimestamp.
  // The UID and the owners are also unknown, and empty, for CBOR and for very deeply nested JSON.
  std::string uid{};
  std::vector<Owner> owners{};
};
// Reads the metadata of a stored value.
ObjectMetadata ReadObjectMetadata(std::string_view value);

// Returns true if `value` is a readable object of the kind Namespace.
bool IsNamespaceObject(std::string_view value);

// The protobuf message that wraps a stored object, and its two fields. All point into the value.
struct Envelope {
  std::string_view whole{}, type{}, object{};
};
// Returns the envelope of `value`, or nullopt for another encoding. The messages may be malformed.
std::optional<Envelope> ReadEnvelope(std::string_view value);

}  // namespace mainstay::kube
