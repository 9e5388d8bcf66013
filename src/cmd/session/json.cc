#include "cmd/session/json.h"

#include <fmt/format.h>
#include <google/protobuf/text_format.h>

#include <vector>

#include "base/common/go_text.h"
#include "base/common/text.h"

namespace mainstay::cli {
namespace {

using google::protobuf::FieldDescriptor;

std::string GoFields(const google::protobuf::Message& message, bool hex_ids);

bool IsId(const FieldDescriptor& field) {
  return field.name() == "cluster_id" || field.name() == "member_id" ||
         field.full_name() == "etcdserverpb.Member.ID";
}

// Returns the JSON for element `i` of a repeated field. For a singular field, `i` must be -1.
std::string GoValue(const google::protobuf::Message& message,
                    const FieldDescriptor* field,
                    int i,
                    bool hex_ids) {
  const google::protobuf::Reflection& r = *message.GetReflection();
  if (hex_ids && IsId(*field)) {
    return fmt::format("\"{:x}\"", r.GetUInt64(message, field));
  }
  std::string text;
  switch (field->cpp_type()) {
    case FieldDescriptor::CPPTYPE_MESSAGE: {
      const auto& inner =
          i < 0 ? r.GetMessage(message, field) : r.GetRepeatedMessage(message, field, i);
      return "{" + GoFields(inner, hex_ids) + "}";
    }
    case FieldDescriptor::CPPTYPE_STRING:
      text = i < 0 ? r.GetString(message, field) : r.GetRepeatedString(message, field, i);
      return field->type() == FieldDescriptor::TYPE_BYTES ? '"' + ToBase64(text) + '"'
                                                          : JsonString(text);
    case FieldDescriptor::CPPTYPE_ENUM:
      return std::to_string(i < 0 ? r.GetEnumValue(message, field)
                                  : r.GetRepeatedEnumValue(message, field, i));
    default:  // Protobuf's text format for integers and booleans is also valid JSON.
      google::protobuf::TextFormat::PrintFieldValueToString(message, field, i, &text);
      return text;
  }
}

std::string GoFields(const google::protobuf::Message& message, bool hex_ids) {
  const google::protobuf::Descriptor& type = *message.GetDescriptor();
  const google::protobuf::Reflection& r = *message.GetReflection();
  std::vector<std::string> fields;
  for (int f = 0; f < type.field_count(); ++f) {
    const FieldDescriptor* const field = type.field(f);
    if (field->is_repeated()) {
      std::vector<std::string> items;
      for (int i = 0; i < r.FieldSize(message, field); ++i) {
        items.push_back(GoValue(message, field, i, hex_ids));
      }
      if (!items.empty()) {
        fields.push_back(JsonString(field->name()) + ":[" + Join(items, ",") + "]");
      }
    } else if (r.HasField(message, field) || (hex_ids && IsId(*field))) {
      fields.push_back(JsonString(field->name()) + ":" + GoValue(message, field, -1, hex_ids));
    }
  }
  // ResponseOp is a oneof. Go stores its value in a struct field named Response, so etcdctl's JSON
  // has one more level of nesting here.
  const bool wrapped = type.full_name() == "etcdserverpb.ResponseOp";
  return wrapped ? "\"Response\":{" + Join(fields, ",") + "}" : Join(fields, ",");
}

}  // namespace

std::string ToJson(const google::protobuf::Message& message) {
  return "{" + GoFields(message, false) + "}";
}

std::string ToJsonWithHexIds(const google::protobuf::Message& message) {
  return "{" + GoFields(message, true) + "}";
}

std::string JsonFields(const google::protobuf::Message& message) {
  return GoFields(message, false);
}

}  // namespace mainstay::cli
