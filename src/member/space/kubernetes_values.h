// Recognizes the values that a Kubernetes API server writes while it deletes an object.
//
// Sources     Kubernetes API concepts, "Kubernetes Protobuf encoding", and ObjectMeta in
//             k8s.io/apimachinery/pkg/apis/meta/v1/generated.proto.
#pragma once

#include <string_view>

namespace mainstay::server {

// Returns true if `value` may be a Kubernetes object whose deletion has begun. Such an object has a
// deletionTimestamp, and is updated until its finalizers and its grace period have ended. The result
// is also true for every value that the API server has encrypted, because its content is unknown.
// This function is thread-safe.
bool MayBeTerminatingObject(std::string_view value);

}  // namespace mainstay::server
