// wire::Schema checks whether bytes are a valid protobuf message of a given type, by the same rules
// as Go's protobuf library, which etcd uses. It also checks whether the bytes are in canonical
// form.
//
// Canonical form is the encoding that protobuf's C++ classes produce. It has only known fields, in
// ascending order, and a singular field appears at most once. Zero values are omitted unless the
// field tracks presence, repeated numbers are packed, and varints are as short as possible.
// Protobuf libraries disagree on some non-canonical inputs, but they all decode canonical input
// alike.
//
// Role        Client requests and proposals from peers are checked before they enter the Raft log.
//             The applier checks committed entries again.
// Threads     All methods are thread-safe. A Schema is immutable and is never destroyed.
// Limits      Inspect() takes linear time and does not recurse. Only the field types that etcd uses
//             are supported: varints without zigzag encoding, strings, bytes and messages.
// Sources     tests/property/wire/differences.txt lists the inputs on which Go and C++ differ.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

namespace google::protobuf {
class Descriptor;
}

namespace mainstay::wire {

// The maximum nesting depth that Go's protobuf library accepts, counting the outermost message.
inline constexpr size_t kGoDepthMax = 10'000;
// Mainstay's lower limit on nesting depth, which protects the stack of its recursive decoders. It
// allows a Raft entry that holds a transaction with 1,024 nested transactions and a final
// operation.
inline constexpr size_t kDepthMax = 2 + 2 * 1024 + 2;

// Maximum number of fields in a client request. A field can be as small as two bytes but takes
// about 0.5 microseconds to decode, so this limits how long one request can block an event loop.
inline constexpr size_t kRequestFieldsMax = 1 << 17;

// Maximum length of a name to look up in protobuf's descriptor pool. The lookup time is quadratic
// in the number of dots in the name.
inline constexpr size_t kSymbolBytesMax = 256;

// The result of Schema::Inspect(), ordered from best to worst.
enum class Form : uint8_t {
  kCanonical,
  kIrregular,  // Valid, but not in canonical form.
  kTooComplex,  // Valid, but nested deeper than kDepthMax or with too many fields.
  // The remaining values correspond to the three errors of Go's decoder.
  kMalformed,
  kInvalidUtf8,
  kRecursionLimit,
};

// Returns true if a message in this form may be decoded.
inline bool Readable(Form form) {
  return form == Form::kCanonical || form == Form::kIrregular;
}

class Schema {
 public:
  // Of() and Named() return the schema of a message type. They take a lock, so callers should cache
  // the result. REQUIRES: the type is linked into the binary.
  static const Schema& Of(const google::protobuf::Descriptor& type);
  static const Schema& Named(std::string_view full_name);

  // Classifies the encoded message `bytes`. `fields_max` limits the total number of fields and list
  // elements, at all nesting levels.
  Form Inspect(std::string_view bytes, size_t fields_max = SIZE_MAX) const;
  // Returns the schema of the submessage in field `number`, or null if there is no such message
  // field.
  const Schema* Child(uint32_t number) const;
  const google::protobuf::Descriptor& type() const { return *type_; }

 private:
  enum class Kind : uint8_t { kInt64, kInt32, kUint32, kBool, kBytes, kString, kMessage };
  struct Field {
    uint32_t number = 0;
    uint32_t tag = 0;  // The field's tag in canonical form.
    Kind kind = Kind::kInt64;
    bool repeated = false;
    bool writes_zero = false;
    uint32_t oneof_bit = 0;
    const Schema* child = nullptr;
  };
  class Registry;
  class Inspector;

  const Field* Find(uint32_t number) const;

  const google::protobuf::Descriptor* type_ = nullptr;
  std::vector<Field> fields_;  // Sorted by field number.
};

}  // namespace mainstay::wire
