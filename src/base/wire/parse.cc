#include "base/wire/parse.h"

#include <climits>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "google/protobuf/descriptor.h"
#include "google/protobuf/message.h"

#include "base/common/check.h"
#include "base/common/coding.h"

namespace mainstay::wire {
namespace {

namespace pb = google::protobuf;

std::unique_ptr<pb::Message> NewMessage(const Schema& schema) {
  return std::unique_ptr<pb::Message>(
      pb::MessageFactory::generated_factory()->GetPrototype(&schema.type())->New());
}

// Sets a scalar field of `*out`, or appends to it if it is repeated. The value is `bytes` for a
// string or bytes field, and `number` otherwise.
void Store(const pb::FieldDescriptor* field,
           uint64_t number,
           std::string_view bytes,
           pb::Message* out) {
  using pb::Reflection;
  const auto store = [&](auto set, auto add, auto value) {
    (out->GetReflection()->*(field->is_repeated() ? add : set))(out, field, value);
  };
  switch (field->cpp_type()) {
    case pb::FieldDescriptor::CPPTYPE_INT64:
      return store(&Reflection::SetInt64, &Reflection::AddInt64, static_cast<int64_t>(number));
    case pb::FieldDescriptor::CPPTYPE_UINT64:
      return store(&Reflection::SetUInt64, &Reflection::AddUInt64, number);
    case pb::FieldDescriptor::CPPTYPE_INT32:
      return store(&Reflection::SetInt32, &Reflection::AddInt32, static_cast<int32_t>(number));
    case pb::FieldDescriptor::CPPTYPE_UINT32:
      return store(&Reflection::SetUInt32, &Reflection::AddUInt32, static_cast<uint32_t>(number));
    case pb::FieldDescriptor::CPPTYPE_ENUM:
      return store(&Reflection::SetEnumValue, &Reflection::AddEnumValue, static_cast<int>(number));
    case pb::FieldDescriptor::CPPTYPE_BOOL:
      return store(&Reflection::SetBool, &Reflection::AddBool, number != 0);
    default:
      return field->is_repeated() ? out->GetReflection()->AddString(out, field, std::string(bytes))
                                  : out->GetReflection()->SetString(out, field, std::string(bytes));
  }
}

pb::Message* Submessage(const pb::FieldDescriptor* field, pb::Message* of) {
  return field->is_repeated() ? of->GetReflection()->AddMessage(of, field)
                              : of->GetReflection()->MutableMessage(of, field);
}

// Decodes the fields in `bytes` into `*out`, and skips unknown fields. REQUIRES: Readable() is true
// for the result of Schema::Inspect(bytes).
void Merge(std::string_view bytes, pb::Message* out) {
  WireReader r(bytes);
  while (r.Next()) {
    const auto* const field = out->GetDescriptor()->FindFieldByNumber(static_cast<int>(r.field()));
    if (field == nullptr) {
      continue;
    }
    const bool is_message = field->cpp_type() == pb::FieldDescriptor::CPPTYPE_MESSAGE;
    const bool is_number = !is_message && field->cpp_type() != pb::FieldDescriptor::CPPTYPE_STRING;
    if (is_number && field->is_repeated()) {
      ForEachVarint(r, [&](uint64_t number) {
        Store(field, number, {}, out);
        return true;
      });
    } else if (r.type() == (is_number ? WireType::kVarint : WireType::kBytes)) {
      is_message ? Merge(r.bytes(), Submessage(field, out))
                 : Store(field, r.varint(), r.bytes(), out);
    }
  }
  MS_CHECK(r.ok());
}

}  // namespace

bool Parse(const Schema& schema, std::string_view bytes, pb::Message* out) {
  const Form form = schema.Inspect(bytes);
  if (!Readable(form) || bytes.size() > INT_MAX) {
    return false;
  }
  // Use protobuf's fast generated parser only for canonical input, which is input encoded exactly
  // as the C++ library would encode it. On other input, that parser may disagree with Go's, so use
  // the handwritten Merge(). Also use Merge() if the generated parser fails, which happens beyond
  // 100 nesting levels.
  if (form != Form::kCanonical ||
      !out->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    out->Clear();
    Merge(bytes, out);
  }
  return true;
}

Buffer Serialize(const pb::Message& message) {
  const size_t size = message.ByteSizeLong();
  MutableBuffer out(size);
  auto* const start = reinterpret_cast<uint8_t*>(out.data());
  MS_CHECK(message.SerializeWithCachedSizesToArray(start) == start + size);
  return std::move(out).Finish(size);
}

Buffer Canonicalize(const Schema& schema, std::string_view bytes) {
  const std::unique_ptr<pb::Message> message = NewMessage(schema);
  Merge(bytes, message.get());
  return Serialize(*message);
}

}  // namespace mainstay::wire
