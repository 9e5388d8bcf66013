#include "base/wire/describe.h"

#include "google/protobuf/descriptor.h"

#include "base/common/coding.h"
#include "base/common/go_text.h"

namespace mainstay::wire {
namespace {

constexpr size_t kDescribedKeyBytesMax = 256;
// DescribeFields() stops adding fields once the description has this many bytes. Each nested
// message adds text, so this also limits the recursion depth.
constexpr size_t kDescriptionBytes = 1024;

std::string DescribeNumber(const google::protobuf::FieldDescriptor& field, const WireReader& r) {
  if (field.type() == google::protobuf::FieldDescriptor::TYPE_BOOL) {
    return r.varint() != 0 ? "true" : "false";
  }
  const google::protobuf::EnumValueDescriptor* const named =
      field.enum_type() != nullptr ? field.enum_type()->FindValueByNumber(r.i32()) : nullptr;
  return named != nullptr ? named->name() : std::to_string(r.i64());
}

// Appends a description of each field in `bytes` to `out`, each followed by a space.
void DescribeFields(const google::protobuf::Descriptor& type,
                    std::string_view bytes,
                    std::string& out) {
  for (WireReader r(bytes); r.Next();) {
    if (out.size() >= kDescriptionBytes) {
      out += "... ";
      return;
    }
    const auto* const field = type.FindFieldByNumber(static_cast<int>(r.field()));
    if (field == nullptr) {
      continue;
    }
    const std::string& name = field->name();
    if (r.type() == WireType::kVarint) {
      out += name + ":" + DescribeNumber(*field, r) + " ";
    } else if (field->message_type() != nullptr) {
      out += name + ":<";
      DescribeFields(*field->message_type(), r.bytes(), out);
      out += "> ";
    } else if (name == "key" || name == "range_end") {
      out += name + ":" + GoQuote(r.bytes().substr(0, kDescribedKeyBytesMax));
      out += r.bytes().size() > kDescribedKeyBytesMax ? "... " : " ";
    } else if (name == "value") {
      out += "value_size:" + std::to_string(r.bytes().size()) + " ";
    }
  }
}

}  // namespace

std::string Describe(const Schema& schema, std::string_view bytes) {
  std::string out;
  DescribeFields(schema.type(), bytes, out);
  if (!out.empty()) {
    out.pop_back();
  }
  return out;
}

}  // namespace mainstay::wire
