#include "base/wire/schema.h"

#include <algorithm>
#include <map>
#include <string>

#include "absl/container/inlined_vector.h"
#include "google/protobuf/descriptor.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/mutex.h"
#include "base/common/utf8.h"

namespace mainstay::wire {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

// Builds a Schema from a protobuf descriptor, and caches it for each message type.
class Schema::Registry {
 public:
  const Schema& Get(const Descriptor& type) {
    MutexLock lock(mu_);
    return Build(type);
  }

 private:
  static Kind KindOf(const FieldDescriptor& field) {
    switch (field.type()) {
      case FieldDescriptor::TYPE_INT64:
      case FieldDescriptor::TYPE_UINT64:
        return Kind::kInt64;
      case FieldDescriptor::TYPE_INT32:
      case FieldDescriptor::TYPE_ENUM:
        return Kind::kInt32;
      case FieldDescriptor::TYPE_UINT32:
        return Kind::kUint32;
      case FieldDescriptor::TYPE_BOOL:
        return Kind::kBool;
      case FieldDescriptor::TYPE_BYTES:
        return Kind::kBytes;
      case FieldDescriptor::TYPE_STRING:
        return Kind::kString;
      default:
        MS_CHECK_MSG(field.type() == FieldDescriptor::TYPE_MESSAGE && !field.is_map(),
                     std::string(field.full_name()));
        return Kind::kMessage;
    }
  }

  const Schema& Build(const Descriptor& type) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    Schema& schema = schemas_[&type];
    if (schema.type_ != nullptr) {
      // The schema is already built, or the message type contains itself and an outer Build() call
      // is still building the schema.
      return schema;
    }
    schema.type_ = &type;
    MS_CHECK_LE(type.oneof_decl_count(), 32);
    for (int i = 0; i < type.field_count(); ++i) {
      const FieldDescriptor& field = *type.field(i);
      const auto number = static_cast<uint32_t>(field.number());
      const Kind kind = KindOf(field);
      schema.fields_.push_back({
          .number = number,
          .tag = kind >= Kind::kBytes || field.is_packed() ? BytesTag(number) : VarintTag(number),
          .kind = kind,
          .repeated = field.is_repeated(),
          .writes_zero = field.has_presence() || (field.is_repeated() && !field.is_packed()),
          .oneof_bit =
              field.containing_oneof() != nullptr ? 1U << field.containing_oneof()->index() : 0,
          .child = kind == Kind::kMessage ? &Build(*field.message_type()) : nullptr,
      });
    }
    std::sort(schema.fields_.begin(), schema.fields_.end(),
              [](const Field& a, const Field& b) { return a.number < b.number; });
    return schema;
  }

  Mutex mu_;
  std::map<const Descriptor*, Schema> schemas_ ABSL_GUARDED_BY(mu_);
};

const Schema& Schema::Of(const Descriptor& type) {
  static Registry* const registry = new Registry;
  return registry->Get(type);
}

const Schema& Schema::Named(std::string_view full_name) {
  const std::string name(full_name);
  const Descriptor* const type =
      google::protobuf::DescriptorPool::generated_pool()->FindMessageTypeByName(name);
  MS_CHECK_MSG(type != nullptr, name);
  return Of(*type);
}

inline const Schema::Field* Schema::Find(uint32_t number) const {
  // Fast path: most messages number their fields consecutively from 1.
  if (number - 1 < fields_.size() && fields_[number - 1].number == number) {
    return &fields_[number - 1];
  }
  for (const Field& field : fields_) {
    if (field.number == number) {
      return &field;
    }
  }
  return nullptr;
}

const Schema* Schema::Child(uint32_t number) const {
  const Field* const field = Find(number);
  return field != nullptr ? field->child : nullptr;
}

// Implements Schema::Inspect(). Fields are visited depth-first, as in Go's decoder. For a message
// with several errors, Inspect() therefore reports the same error as Go.
class Schema::Inspector {
 public:
  Form Run(const Schema& schema, std::string_view bytes, size_t fields_max) {
    Level* level = &levels_.emplace_back(&schema, bytes);
    while (form_ < Form::kMalformed) {
      if (level->reader.Next()) {
        ++fields_;
        if (const Schema* child = InspectField(level); child != nullptr) {
          level = &levels_.emplace_back(child, level->reader.bytes());
          Expect(levels_.size() <= kDepthMax, Form::kTooComplex);
          Expect(levels_.size() <= kGoDepthMax, Form::kRecursionLimit);
        }
        continue;
      }
      Expect(level->reader.ok(), Form::kMalformed);
      Expect(level->reader.minimal(), Form::kIrregular);
      levels_.pop_back();
      if (levels_.empty()) {
        break;
      }
      --level;
    }
    Expect(fields_ <= fields_max, Form::kTooComplex);
    return form_;
  }

 private:
  struct Level {
    Level(const Schema* of, std::string_view bytes) : schema(of), reader(bytes) {}
    const Schema* schema;
    WireReader reader;
    // The lowest field number that may come next. Canonical protobuf encoding requires fields in
    // ascending order.
    uint32_t next_number = 0;
    uint32_t oneofs_seen = 0;
  };

  void Expect(bool holds, Form otherwise) {
    if (!holds) [[unlikely]] {
      form_ = std::max(form_, otherwise);
    }
  }

  // Returns true if `value` is within the range of the field type `kind`. For example, a bool must
  // be 0 or 1. Protobuf decodes an out-of-range value but never produces one, so such a value marks
  // the encoding as non-canonical.
  static bool Fits(Kind kind, uint64_t value) {
    switch (kind) {
      case Kind::kInt32:
        return static_cast<int64_t>(value) == static_cast<int32_t>(value);
      case Kind::kUint32:
        return value <= UINT32_MAX;
      case Kind::kBool:
        return value <= 1;
      default:
        return true;
    }
  }

  // Checks the reader's current field. Returns the field's schema if it is a submessage, and null
  // otherwise.
  const Schema* InspectField(Level* level) {
    const WireReader& r = level->reader;
    const Field* const field = level->schema->Find(r.field());
    const bool packed = field != nullptr && field->repeated && field->kind < Kind::kBytes &&
                        r.type() == WireType::kBytes;
    if (packed) {
      InspectPacked(field->kind, r);
    }
    if (field == nullptr || field->tag != r.tag()) {
      Expect(false, Form::kIrregular);
      return nullptr;
    }
    const bool in_order =
        field->number >= level->next_number && (level->oneofs_seen & field->oneof_bit) == 0;
    const bool written = field->writes_zero || r.varint() != 0 || !r.bytes().empty();
    Expect(in_order && written && Fits(field->kind, r.varint()), Form::kIrregular);
    Expect(field->kind != Kind::kString || ValidUtf8(r.bytes()), Form::kInvalidUtf8);
    level->next_number = field->repeated && !packed ? field->number : field->number + 1;
    level->oneofs_seen |= field->oneof_bit;
    return field->child;
  }

  void InspectPacked(Kind kind, const WireReader& r) {
    size_t shortest = 0;
    const bool ok = ForEachVarint(r, [&](uint64_t value) {
      Expect(Fits(kind, value), Form::kIrregular);
      shortest += VarintSize(value);
      ++fields_;
      return true;
    });
    Expect(ok, Form::kMalformed);
    Expect(shortest == r.bytes().size(), Form::kIrregular);
  }

  absl::InlinedVector<Level, 6> levels_;
  Form form_ = Form::kCanonical;
  size_t fields_ = 0;
};

Form Schema::Inspect(std::string_view bytes, size_t fields_max) const {
  Inspector inspector;
  return inspector.Run(*this, bytes, fields_max);
}

}  // namespace mainstay::wire
