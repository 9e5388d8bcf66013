#include "tests/fuzz/member/requests.h"

#include <cstdint>
#include <iterator>

#include "absl/strings/ascii.h"
#include "google/protobuf/descriptor.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/keys.h"
#include "base/common/text.h"

namespace mainstay::fuzzing {
namespace {

using google::protobuf::FieldDescriptor;
using namespace std::string_literals;

constexpr int kMessageDepthMax = 6;

// Returns true if `name` contains one of `words`.
bool Mentions(const std::string& name, std::initializer_list<const char*> words) {
  return std::ranges::any_of(
      words, [&name](const char* word) { return name.find(word) != std::string::npos; });
}

class MessageBuilder {
 public:
  MessageBuilder(const member::Server& server, Input& in) : server_(server), in_(in) {}

  void Fill(google::protobuf::Message& message, int depth) {
    const google::protobuf::Descriptor& type = *message.GetDescriptor();
    for (int i = 0; i < type.real_oneof_decl_count(); ++i) {
      const auto& oneof = *type.oneof_decl(i);
      if (!in_.OneIn(32)) {
        Add(message, *oneof.field(in_.Byte() % oneof.field_count()), depth);
      }
    }
    for (int i = 0; i < type.field_count(); ++i) {
      const FieldDescriptor& field = *type.field(i);
      for (int count = CountOf(field); count > 0; --count) {
        Add(message, field, depth);
      }
    }
  }

 private:
  // Returns how many values a field gets. Most requests fail without their first fields.
  int CountOf(const FieldDescriptor& field) {
    if (field.real_containing_oneof() != nullptr) {
      return 0;
    }
    if (field.is_repeated()) {
      return in_.Pick({0, 1, 1, 2, 3});
    }
    const bool usual = field.index() == 0 || field.containing_type()->field_count() <= 3 ||
                       field.name() == "key" || field.name() == "value" ||
                       field.name() == "password";
    return usual ? !in_.OneIn(16) : in_.OneIn(field.name().starts_with("ignore") ? 12 : 3);
  }

  void Add(google::protobuf::Message& to, const FieldDescriptor& field, int depth) {
    const google::protobuf::Reflection& r = *to.GetReflection();
    const std::string name = absl::AsciiStrToLower(field.name());
    const bool many = field.is_repeated();
#define MS_ADD_FIELD(Type, value) \
  return many ? r.Add##Type(&to, &field, value) : r.Set##Type(&to, &field, value)
    switch (field.cpp_type()) {
      case FieldDescriptor::CPPTYPE_MESSAGE:
        if (depth < kMessageDepthMax) {
          Fill(many ? *r.AddMessage(&to, &field) : *r.MutableMessage(&to, &field), depth + 1);
        }
        return;
      case FieldDescriptor::CPPTYPE_STRING:
        MS_ADD_FIELD(String, Text(name, field.type() == FieldDescriptor::TYPE_BYTES));
      case FieldDescriptor::CPPTYPE_BOOL:
        MS_ADD_FIELD(Bool, !in_.OneIn(4));
      case FieldDescriptor::CPPTYPE_ENUM:
        MS_ADD_FIELD(EnumValue, EnumNumber(field));
      case FieldDescriptor::CPPTYPE_INT64:
        MS_ADD_FIELD(Int64, Integer(name));
      case FieldDescriptor::CPPTYPE_UINT64:
        MS_ADD_FIELD(UInt64, Mentions(name, {"id", "member"}) && !in_.OneIn(8)
                                 ? PickMember(server_, in_).value()
                                 : static_cast<uint64_t>(Integer(name)));
      case FieldDescriptor::CPPTYPE_INT32:
        MS_ADD_FIELD(Int32, static_cast<int32_t>(Integer(name)));
      case FieldDescriptor::CPPTYPE_UINT32:
        MS_ADD_FIELD(UInt32, static_cast<uint32_t>(Integer(name)));
      case FieldDescriptor::CPPTYPE_DOUBLE:
        MS_ADD_FIELD(Double, static_cast<double>(Integer(name)));
      case FieldDescriptor::CPPTYPE_FLOAT:
        MS_ADD_FIELD(Float, static_cast<float>(Integer(name)));
    }
#undef MS_ADD_FIELD
  }

  int EnumNumber(const FieldDescriptor& field) {
    const google::protobuf::EnumDescriptor& type = *field.enum_type();
    const bool is_open = type.file()->package() != "raftpb";  // Only raftpb has proto2 enums.
    return is_open && in_.OneIn(32) ? in_.Pick({-1, 9, 256, INT32_MAX})
                                    : type.value(in_.Byte() % type.value_count())->number();
  }

  int64_t Integer(const std::string& name) {
    if (in_.OneIn(8)) {
      return in_.Pick<int64_t>({-1, INT64_MAX, INT64_MIN, INT32_MAX, INT32_MIN, 9'000'000'000,
                                INT64_MAX / 1000, INT64_MAX - 1});
    }
    if (Mentions(name, {"revision"})) {
      return server_.View().revision() - in_.Pick({0, 0, 1, 2, 3, 8, 20, -1});
    }
    if (name == "time_ms") {
      return 1'700'000'000'000 + in_.Byte() * 200;  // The fake clock starts at this time.
    }
    return Mentions(name, {"ttl", "bytes", "seconds"}) ? in_.Pick({5, 1, 60, 10'000})
                                                       : in_.Pick({1, 2, 3, 0});
  }

  std::string Text(const std::string& name, bool is_bytes) {
    if (in_.OneIn(32)) {
      return is_bytes ? in_.ShortText() : Hex(in_.ShortText());
    }
    if (name == "range_end") {
      return in_.Pick({RangeEndOfPrefix(key_), "\0"s, "/registry0"s, key_, "c"s});
    }
    if (name == "value") {
      return Value();
    }
    if (Mentions(name, {"prefix", "pattern"})) {
      return in_.Pick({"/registry/", "/registry/*/", "/registry/pods/", "/", "a", ""});
    }
    if (is_bytes) {
      return key_ = in_.Pick<std::string>(
                 {"a", "b", "a/1", "\0"s, "\xff", "/registry/pods/shop/a", "/registry/pods/shop/b",
                  "/registry/leases/kube-system/a", "/registry/example.com/widgets/shop/a",
                  "compact_rev_key", "__mainstay/quota/a"});
    }
    if (Mentions(name, {"url"})) {
      return in_.Pick({"http://m2:2380", "https://m4:2380", "unix://m5:1", "http://m1:2380", "m6"});
    }
    if (Mentions(name, {"ver"})) {
      return in_.Pick({"3.6.0", "3.7.0", "3.5", "3.99999999999999999999.0"});
    }
    if (Mentions(name, {"symbol", "file", "service", "type"})) {
      return in_.Pick({"", "etcdserverpb.KV", "mvccpb.Event", "proto/etcdserverpb/rpc.proto"});
    }
    return Mentions(name, {"password"}) ? kPassword : in_.Pick({"alice", "alice", "root", "bob"});
  }

  std::string Value() {
    if (in_.OneIn(4)) {
      return std::string(in_.Pick<size_t>({300, 5000, 30'000, 70'000}), 'v');
    }
    return in_.Pick<std::string>(
        {"1", "2", R"({"keys":1})", "k8s\0\x12\x06\x0a\x04\x4a\x02\x08\x01"s,
         R"({"apiVersion":"v1","metadata":{"uid":"1","managedFields":[{"manager":"kubectl"}]}})"});
  }

  const member::Server& server_;
  Input& in_;
  std::string key_ = "a";  // The key that was chosen last.
};

}  // namespace

std::unique_ptr<google::protobuf::Message> NewMessage(std::string_view type) {
  const google::protobuf::Descriptor* const descriptor =
      google::protobuf::DescriptorPool::generated_pool()->FindMessageTypeByName(std::string(type));
  MS_CHECK_MSG(descriptor != nullptr, std::string(type));
  return std::unique_ptr<google::protobuf::Message>(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(descriptor)->New());
}

std::string BuildMessage(std::string_view type, const member::Server& server, Input& in) {
  const std::unique_ptr<google::protobuf::Message> message = NewMessage(type);
  MessageBuilder(server, in).Fill(*message, 0);
  return message->SerializePartialAsString();
}

MemberId PickMember(const member::Server& server, Input& in) {
  const std::shared_ptr<const membership::View> cluster = server.Members();
  if (cluster->members.empty()) {
    return server.Header().member_id;
  }
  const auto position = static_cast<std::ptrdiff_t>(in.Byte() % cluster->members.size());
  return std::next(cluster->members.begin(), position)->first;
}

}  // namespace mainstay::fuzzing
