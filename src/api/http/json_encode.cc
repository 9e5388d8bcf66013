#include <vector>

#include "fmt/format.h"
#include "google/protobuf/descriptor.h"

#include "api/http/json_message.h"
#include "base/common/check.h"
#include "base/common/json_writer.h"
#include "base/common/utf8.h"

namespace mainstay::http {
namespace {

namespace pb = google::protobuf;
using pb::FieldDescriptor;

class Encoder {
 public:
  void Message(const pb::Message& message);
  bool ok() const { return ok_; }
  std::string TakeText() { return out_.Finish(); }

 private:
  // Writes the value of `field`. For a repeated field, writes the element at `index`.
  void Value(const pb::Message& message, const FieldDescriptor& field, int index);

  JsonWriter out_;
  bool ok_ = true;
};

void Encoder::Message(const pb::Message& message) {
  std::vector<const FieldDescriptor*> fields;
  message.GetReflection()->ListFields(message, &fields);
  out_.BeginObject();
  for (const FieldDescriptor* field : fields) {
    out_.Key(field->name());
    if (!field->is_repeated()) {
      Value(message, *field, 0);
      continue;
    }
    const int count = message.GetReflection()->FieldSize(message, field);
    out_.BeginArray();
    for (int k = 0; k < count; ++k) {
      Value(message, *field, k);
    }
    out_.End();
  }
  out_.End();
}

void Encoder::Value(const pb::Message& message, const FieldDescriptor& field, int index) {
  const pb::Reflection& r = *message.GetReflection();
  const bool many = field.is_repeated();
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return Message(many ? r.GetRepeatedMessage(message, &field, index)
                          : r.GetMessage(message, &field));
    case FieldDescriptor::CPPTYPE_STRING: {
      std::string held;
      const std::string& text = many ? r.GetRepeatedStringReference(message, &field, index, &held)
                                     : r.GetStringReference(message, &field, &held);
      if (field.type() == FieldDescriptor::TYPE_STRING) {
        ok_ = ok_ && ValidUtf8(text);
        out_.Value(text);
      } else {
        out_.Value(JsonBytes{text});
      }
      return;
    }
    case FieldDescriptor::CPPTYPE_BOOL:
      out_.Value(many ? r.GetRepeatedBool(message, &field, index) : r.GetBool(message, &field));
      return;
    case FieldDescriptor::CPPTYPE_INT32:
      out_.Value(many ? r.GetRepeatedInt32(message, &field, index) : r.GetInt32(message, &field));
      return;
    case FieldDescriptor::CPPTYPE_UINT32:
      out_.Value(many ? r.GetRepeatedUInt32(message, &field, index) : r.GetUInt32(message, &field));
      return;
    case FieldDescriptor::CPPTYPE_INT64:
      out_.Value(fmt::to_string(many ? r.GetRepeatedInt64(message, &field, index)
                                     : r.GetInt64(message, &field)));
      return;
    case FieldDescriptor::CPPTYPE_UINT64:
      out_.Value(fmt::to_string(many ? r.GetRepeatedUInt64(message, &field, index)
                                     : r.GetUInt64(message, &field)));
      return;
    case FieldDescriptor::CPPTYPE_ENUM: {
      const int number =
          many ? r.GetRepeatedEnumValue(message, &field, index) : r.GetEnumValue(message, &field);
      const pb::EnumValueDescriptor* const value = field.enum_type()->FindValueByNumber(number);
      if (value == nullptr) {
        out_.Value(number);
      } else {
        out_.Value(value->name());
      }
      return;
    }
    default:
      // No message of the API has a floating-point field.
      MS_CHECK_MSG(false, std::string(field.full_name()));
  }
}

}  // namespace

StatusOr<std::string> EncodeJson(const pb::Message& message) {
  Encoder encoder;
  encoder.Message(message);
  if (!encoder.ok()) {
    return Internal("a string field of the response is not valid UTF-8");
  }
  return encoder.TakeText();
}

}  // namespace mainstay::http
