// Implements the gRPC proxy's --namespace flag, which adds a prefix to the keys in requests and
// removes it from the keys in responses.
//
// Threads     All functions are stateless and thread-safe.
// Sources     The behavior follows etcd's client/v3/namespace package.
#pragma once

#include <functional>
#include <string>
#include <vector>

namespace google::protobuf {
class Message;
class MethodDescriptor;
}  // namespace google::protobuf

namespace mainstay::proxy {

// A key range with etcd's conventions: an empty `end` selects only `key`, and "\0" selects all keys
// from `key` on.
struct KeyInterval {
  std::string key, end;
  bool Overlaps(const KeyInterval& other) const;
};

// Calls `visit` for `message` and, recursively, for every message nested in it.
void ForEachMessage(google::protobuf::Message& message,
                    const std::function<void(google::protobuf::Message&)>& visit);

// Returns true if the clients of a proxy with --namespace may call `method` with `request`. They
// may not if the call exposes other keys or administers the cluster. An unknown method is refused.
bool StaysInNamespace(const google::protobuf::MethodDescriptor& method,
                      const google::protobuf::Message& request);

// Adds the --namespace `prefix` to every key, range end, lock name and election name in `request`.
// Returns the key ranges
// that the modified request accesses.
std::vector<KeyInterval> EnterNamespace(const std::string& prefix,
                                        google::protobuf::Message& request);
// Removes the --namespace `prefix` from every key and election name in `response`.
// A LeaseTimeToLive response can
// also list keys outside the namespace, and those keys are dropped.
void LeaveNamespace(const std::string& prefix, google::protobuf::Message& response);

}  // namespace mainstay::proxy
