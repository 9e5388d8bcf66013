// Interprets the keys and values that a Kubernetes API server writes. Any client can write such keys, so
// all functions accept arbitrary bytes.
//
// Threads     All functions are thread-safe.
// Sources     Kubernetes API concepts, "Kubernetes Protobuf encoding", and ObjectMeta in
//             k8s.io/apimachinery/pkg/apis/meta/v1/generated.proto.
#pragma once

#include <string>
#include <string_view>

namespace mainstay::server {

// Returns true if `value` may be a Kubernetes object whose deletion has begun. Such an object has a
// deletionTimestamp, and is updated until its finalizers and its grace period have ended. The result
// is also true for every value that the API server has encrypted, because its content is unknown.
bool MayBeTerminatingObject(std::string_view value);

// Returns the manager of the newest entry in the object's managedFields, which is the client that changed
// the object last. Up to three managers of the same second are joined by commas. The result is
// "(encrypted)" for an encrypted value, and empty unless `value` is a protobuf or JSON object with such
// entries. It is not escaped.
std::string LastManagerOf(std::string_view value);

// The prefix under which the API server stores its objects by default.
inline constexpr std::string_view kKubernetesPrefix = "/registry/";

// The parts of a Kubernetes key. Both point into the key.
struct KubernetesKey {
  // The prefix of all objects of the resource, such as "/registry/pods/" or
  // "/registry/example.com/widgets/". It is empty if the key belongs to no resource.
  std::string_view resource_prefix;
  // The namespace, or empty for a cluster-scoped object.
  std::string_view namespace_name;
};
// Splits a key, or a prefix of keys.
KubernetesKey ParseKubernetesKey(std::string_view key);
// Returns the name under which kubectl knows the resource of a key or prefix, such as "nodes" for
// "/registry/minions/". Returns an empty string if the key belongs to no resource.
std::string KubernetesResourceOf(std::string_view key);

}  // namespace mainstay::server
