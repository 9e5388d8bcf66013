// The keys in requests and responses of the KV, Watch and Lease services: --namespace adds a prefix
// on the way in and removes it on the way out.
//
// Threads  Any; the functions have no state.
// Sources  etcd-io/etcd:client/v3/namespace for behaviour.
#pragma once

#include <functional>
#include <string>
#include <vector>

namespace google::protobuf {
class Message;
}

namespace mainstay::proxy {

// As in a request: an empty `end` means one key, and "\0" means no end.
struct KeyInterval {
  std::string key, end;
  bool Overlaps(const KeyInterval& other) const;
};

// Visits `message` and every message inside it.
void ForEachMessage(google::protobuf::Message& message,
                    const std::function<void(google::protobuf::Message&)>& visit);

// Returns all keys and ranges that the request then names.
std::vector<KeyInterval> EnterNamespace(const std::string& prefix,
                                        google::protobuf::Message& request);
// Also drops the keys of a lease that are outside the namespace.
void LeaveNamespace(const std::string& prefix, google::protobuf::Message& response);

}  // namespace mainstay::proxy
