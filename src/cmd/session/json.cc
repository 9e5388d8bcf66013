#include "cmd/session/json.h"

#include <google/protobuf/text_format.h>

#include <string_view>
#include <utility>

#include "base/common/coding.h"
#include "base/common/go_text.h"
#include "base/common/json_writer.h"

namespace mainstay::cmd {
namespace {

using google::protobuf::FieldDescriptor;

LongOutput& WriteGoObject(const google::protobuf::Message& message, bool hex_ids, LongOutput& out);

bool IsId(const FieldDescriptor& field) {
  return field.name() == "cluster_id" || field.name() == "member_id" ||
         field.full_name() == "etcdserverpb.Member.ID";
}

// Writes element `i` of a repeated field. For a singular field, `i` must be -1.
LongOutput& WriteGoValue(const google::protobuf::Message& message,
                         const FieldDescriptor* field,
                         int i,
                         bool hex_ids,
                         LongOutput& out) {
  const google::protobuf::Reflection& r = *message.GetReflection();
  if (hex_ids && IsId(*field)) {
    return out << "\"" << HexId(r.GetUInt64(message, field)) << "\"";
  }
  std::string text;
  switch (field->cpp_type()) {
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return WriteGoObject(
          i < 0 ? r.GetMessage(message, field) : r.GetRepeatedMessage(message, field, i), hex_ids,
          out);
    case FieldDescriptor::CPPTYPE_STRING: {
      const std::string& value = i < 0 ? r.GetStringReference(message, field, &text)
                                       : r.GetRepeatedStringReference(message, field, i, &text);
      return field->type() == FieldDescriptor::TYPE_BYTES
                 ? out << "\"" << ToBase64(value) << "\""
                 : out << JsonWriter(JsonEscapes::kMarshal).Value(value).Finish();
    }
    case FieldDescriptor::CPPTYPE_ENUM:
      return out << std::to_string(i < 0 ? r.GetEnumValue(message, field)
                                         : r.GetRepeatedEnumValue(message, field, i));
    case FieldDescriptor::CPPTYPE_INT64:  // Each key-value has several, and TextFormat is slow.
      return out << std::to_string(i < 0 ? r.GetInt64(message, field)
                                         : r.GetRepeatedInt64(message, field, i));
    default:  // Protobuf's text format for integers and booleans is also valid JSON.
      google::protobuf::TextFormat::PrintFieldValueToString(message, field, i, &text);
      return out << text;
  }
}

// Uses no JsonWriter, because that would hold the whole document. No field name needs an escape.
LongOutput& WriteGoObject(const google::protobuf::Message& message, bool hex_ids, LongOutput& out) {
  const google::protobuf::Descriptor& type = *message.GetDescriptor();
  const google::protobuf::Reflection& r = *message.GetReflection();
  // ResponseOp is a oneof. Go stores its value in a struct field named Response, so etcdctl's JSON
  // has one more level of nesting here.
  const bool wrapped = type.full_name() == "etcdserverpb.ResponseOp";
  out << (wrapped ? R"({"Response":{)" : "{");
  std::string_view before_name = "\"";
  for (int f = 0; f < type.field_count(); ++f) {
    const FieldDescriptor* const field = type.field(f);
    const int size = field->is_repeated() ? r.FieldSize(message, field) : -1;
    if (size == 0 || (size < 0 && !r.HasField(message, field) && !(hex_ids && IsId(*field)))) {
      continue;
    }
    out << std::exchange(before_name, ",\"") << field->name() << "\":";
    if (size < 0) {
      WriteGoValue(message, field, -1, hex_ids, out);
    }
    for (int i = 0; i < size; ++i) {
      WriteGoValue(message, field, i, hex_ids, out << (i == 0 ? "[" : ","));
    }
    if (size > 0) {
      out << "]";
    }
  }
  return out << (wrapped ? "}}" : "}");
}

}  // namespace

LongOutput& WriteJson(const google::protobuf::Message& message, LongOutput& out) {
  return WriteGoObject(message, false, out);
}

std::string ToJson(const google::protobuf::Message& message) {
  LongOutput out;
  return WriteJson(message, out).Finish();
}

std::string ToJsonWithHexIds(const google::protobuf::Message& message) {
  LongOutput out;
  return WriteGoObject(message, true, out).Finish();
}

}  // namespace mainstay::cmd
