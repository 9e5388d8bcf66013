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
// The maximum nesting depth of protobuf messages that Mainstay accepts. It is lower than Go's
// limit, so that the recursive decoders cannot overflow the stack.
//
// The value allows 1,024 nested transactions, each of which takes 2 messages (RequestOp and
// TxnRequest). The Raft entry's request and its outermost TxnRequest add 2 messages. The innermost
// operation adds another 2, such as a RequestOp and its PutRequest.
inline constexpr size_t kDepthMax = 2 + 2 * 1024 + 2;

// The maximum number of protobuf fields in a client request. The limit keeps the decoding of one
// request from blocking an event loop for long. A limit on the request's size is not enough,
// because a field can be as small as two bytes and still take 0.5 microseconds to decode.
inline constexpr size_t kRequestFieldsMax = 1 << 17;

// The maximum length of a symbol name that a client may look up through gRPC reflection. The limit
// is needed because protobuf's lookup time is quadratic in the number of dots in the name.
inline constexpr size_t kSymbolBytesMax = 256;

// The result of Schema::Inspect(), ordered from best to worst.
enum class Form : uint8_t {
  kCanonical,
  kIrregular,  // Valid, but encoded differently than protobuf's C++ classes would encode it.
  // Valid, but nested deeper than kDepthMax, or has more fields than the caller allows.
  kTooComplex,
  // The message is invalid. Each of the following values corresponds to one error of Go's protobuf
  // decoder.
  kMalformed,
  kInvalidUtf8,
  kRecursionLimit,
};

// Returns true if `form` means that the inspected message is valid and simple enough to decode.
inline bool Readable(Form form) {
  return form == Form::kCanonical || form == Form::kIrregular;
}

class Schema {
 public:
  // Of() and Named() return the schema of a message type. They take a lock, so callers should cache
  // the result. REQUIRES: the type is linked into the binary.
  static const Schema& Of(const google::protobuf::Descriptor& type);
  static const Schema& Named(std::string_view full_name);

  // Checks whether `bytes` is a valid message of this type. Also checks whether it is canonical,
  // meaning encoded exactly as protobuf's C++ library would encode it. Returns kTooComplex if the
  // message has more than `fields_max` fields and list elements, counted over all nesting levels.
  Form Inspect(std::string_view bytes, size_t fields_max = SIZE_MAX) const;
  // Returns the schema of the submessage in field `number`, or null if there is no such message
  // field.
  const Schema* Child(uint32_t number) const;
  const google::protobuf::Descriptor& type() const { return *type_; }

 private:
  enum class Kind : uint8_t { kInt64, kInt32, kUint32, kBool, kBytes, kString, kMessage };
  struct Field {
    uint32_t number = 0;
    uint32_t tag = 0;  // The expected protobuf tag: the field number combined with the wire type.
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
