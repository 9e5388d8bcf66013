#include "cmd/proxy/key_space.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "mainstay/client.h"

namespace mainstay::proxy {
namespace {

constexpr std::string_view kNoEnd("\0", 1);

bool EndsAfter(const KeyInterval& interval, const std::string& key) {
  return interval.end.empty() ? key <= interval.key : interval.end == kNoEnd || key < interval.end;
}

// Returns the field of `message` with that name, if the message belongs to the Lock or Election
// service. Otherwise returns null. In these services, a "name" is the prefix of the contenders'
// keys.
const google::protobuf::FieldDescriptor* LockField(const google::protobuf::Message& message,
                                                   const char* field) {
  const google::protobuf::Descriptor& type = *message.GetDescriptor();
  const std::string_view package = type.file()->package();
  return package == "v3lockpb" || package == "v3electionpb" ? type.FindFieldByName(field) : nullptr;
}

}  // namespace

bool StaysInNamespace(const google::protobuf::MethodDescriptor& method,
                      const google::protobuf::Message& request) {
  if (const auto* const alarm = dynamic_cast<const etcdserverpb::AlarmRequest*>(&request)) {
    return alarm->action() == etcdserverpb::AlarmRequest::GET;
  }
  constexpr std::string_view kServices[] = {"KV", "Watch", "Lease", "Lock", "Election"};
  constexpr std::string_view kMethods[] = {"Authenticate", "AuthStatus", "MemberList", "Status"};
  return std::ranges::count(kServices, method.service()->name()) > 0 ||
         std::ranges::count(kMethods, method.name()) > 0;
}

bool KeyInterval::Overlaps(const KeyInterval& other) const {
  return EndsAfter(*this, other.key) && EndsAfter(other, key);
}

void ForEachMessage(google::protobuf::Message& message,
                    const std::function<void(google::protobuf::Message&)>& visit) {
  visit(message);
  const google::protobuf::Reflection& access = *message.GetReflection();
  for (int f = 0; f < message.GetDescriptor()->field_count(); ++f) {
    const google::protobuf::FieldDescriptor* const field = message.GetDescriptor()->field(f);
    if (field->message_type() == nullptr) {
      continue;
    }
    if (field->is_repeated()) {
      for (int i = 0; i < access.FieldSize(message, field); ++i) {
        ForEachMessage(*access.MutableRepeatedMessage(&message, field, i), visit);
      }
    } else if (access.HasField(message, field)) {
      ForEachMessage(*access.MutableMessage(&message, field), visit);
    }
  }
}

std::vector<KeyInterval> EnterNamespace(const std::string& prefix,
                                        google::protobuf::Message& request) {
  std::vector<KeyInterval> named;
  ForEachMessage(request, [&](google::protobuf::Message& part) {
    const google::protobuf::Reflection& access = *part.GetReflection();
    const auto* const key = part.GetDescriptor()->FindFieldByName("key");
    const auto* const end = part.GetDescriptor()->FindFieldByName("range_end");
    if (const auto* const name = LockField(part, "name")) {
      access.SetString(&part, name, prefix + access.GetString(part, name));
    }
    if (key == nullptr) {
      return;
    }
    KeyInterval keys{access.GetString(part, key),
                     end != nullptr ? access.GetString(part, end) : ""};
    // Add the prefix, unless both the key and the range end are empty. Such a request is invalid,
    // and adding the prefix would keep the member from rejecting it. Watch requests always get the
    // prefix, because an empty key is valid in a watch.
    if (!keys.key.empty() || !keys.end.empty() ||
        part.GetDescriptor() == etcdserverpb::WatchCreateRequest::descriptor()) {
      access.SetString(&part, key, keys.key.insert(0, prefix));
    }
    if (!keys.end.empty()) {
      keys.end = keys.end == kNoEnd ? client::PrefixEnd(prefix) : prefix + keys.end;
      access.SetString(&part, end, keys.end);
    }
    named.push_back(std::move(keys));
  });
  return named;
}

void LeaveNamespace(const std::string& prefix, google::protobuf::Message& response) {
  if (prefix.empty()) {
    return;
  }
  ForEachMessage(response, [&](google::protobuf::Message& part) {
    for (const char* const name : {"name", "key"}) {
      if (const auto* const field = LockField(part, name)) {
        const google::protobuf::Reflection& access = *part.GetReflection();
        access.SetString(&part, field, access.GetString(part, field).erase(0, prefix.size()));
      }
    }
    if (auto* const record = dynamic_cast<mvccpb::KeyValue*>(&part)) {
      record->mutable_key()->erase(0, prefix.size());
    } else if (auto* const lease = dynamic_cast<etcdserverpb::LeaseTimeToLiveResponse*>(&part)) {
      for (const std::string& key : std::exchange(*lease->mutable_keys(), {})) {
        if (key.starts_with(prefix)) {
          lease->add_keys(key.substr(prefix.size()));
        }
      }
    }
  });
}

}  // namespace mainstay::proxy
