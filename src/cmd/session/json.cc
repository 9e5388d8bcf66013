#include "cmd/session/json.h"

#include <google/protobuf/text_format.h>

#include "base/common/coding.h"
#include "base/common/json_writer.h"

namespace mainstay::cmd {
namespace {

using google::protobuf::FieldDescriptor;

JsonWriter& WriteGoObject(const google::protobuf::Message& message, bool hex_ids, JsonWriter& out);

bool IsId(const FieldDescriptor& field) {
  return field.name() == "cluster_id" || field.name() == "member_id" ||
         field.full_name() == "etcdserverpb.Member.ID";
}

// Writes element `i` of a repeated field. For a singular field, `i` must be -1.
JsonWriter& WriteGoValue(const google::protobuf::Message& message,
                         const FieldDescriptor* field,
                         int i,
                         bool hex_ids,
                         JsonWriter& out) {
  const google::protobuf::Reflection& r = *message.GetReflection();
  if (hex_ids && IsId(*field)) {
    return out.Value(HexId(r.GetUInt64(message, field)));
  }
  std::string text;
  switch (field->cpp_type()) {
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return WriteGoObject(
          i < 0 ? r.GetMessage(message, field) : r.GetRepeatedMessage(message, field, i), hex_ids,
          out);
    case FieldDescriptor::CPPTYPE_STRING:
      text = i < 0 ? r.GetString(message, field) : r.GetRepeatedString(message, field, i);
      return field->type() == FieldDescriptor::TYPE_BYTES ? out.Value(JsonBytes{text})
                                                          : out.Value(text);
    case FieldDescriptor::CPPTYPE_ENUM:
      return out.Value(i < 0 ? r.GetEnumValue(message, field)
                             : r.GetRepeatedEnumValue(message, field, i));
    default:  // Protobuf's text format for integers and booleans is also valid JSON.
      google::protobuf::TextFormat::PrintFieldValueToString(message, field, i, &text);
      return out.Value(RawJson{text});
  }
}

JsonWriter& WriteGoObject(const google::protobuf::Message& message, bool hex_ids, JsonWriter& out) {
  const google::protobuf::Descriptor& type = *message.GetDescriptor();
  const google::protobuf::Reflection& r = *message.GetReflection();
  // ResponseOp is a oneof. Go stores its value in a struct field named Response, so etcdctl's JSON
  // has one more level of nesting here.
  const bool wrapped = type.full_name() == "etcdserverpb.ResponseOp";
  if (wrapped) {
    out.BeginObject().Key("Response");
  }
  out.BeginObject();
  for (int f = 0; f < type.field_count(); ++f) {
    const FieldDescriptor* const field = type.field(f);
    if (!field->is_repeated()) {
      if (r.HasField(message, field) || (hex_ids && IsId(*field))) {
        WriteGoValue(message, field, -1, hex_ids, out.Key(field->name()));
      }
    } else if (const int size = r.FieldSize(message, field); size > 0) {
      out.Key(field->name()).BeginArray();
      for (int i = 0; i < size; ++i) {
        WriteGoValue(message, field, i, hex_ids, out);
      }
      out.End();
    }
  }
  return wrapped ? out.End().End() : out.End();
}

}  // namespace

std::string ToJson(const google::protobuf::Message& message) {
  JsonWriter out(JsonEscapes::kMarshal);
  return WriteGoObject(message, false, out).Finish();
}

std::string ToJsonWithHexIds(const google::protobuf::Message& message) {
  JsonWriter out(JsonEscapes::kMarshal);
  return WriteGoObject(message, true, out).Finish();
}

}  // namespace mainstay::cmd
