// wire::Schema: decides whether bytes are a message of one protobuf type, exactly as Go's protobuf
// (etcd's) decides it, and whether they are in canonical form.
//
// Canonical form is what protobuf's C++ classes write: known fields only, in ascending order, each
// once unless it is repeated, no zero without presence, lists of numbers packed, shortest varints.
// Protobuf libraries disagree about some other inputs; they all read a canonical one alike.
//
// Role        Guards the two doors to the log (clients' requests and peers' proposals) and apply.
// Threads     Any. A schema is immutable and lives as long as the process.
// Limits      Time is linear in the input. Inspect() does not recurse. Field types are those that
//             etcd's messages use: varints without zigzag, strings, bytes and messages.
// Sources     tests/property/wire/differences.txt lists where Go and C++ differ.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

namespace google::protobuf {
class Descriptor;
}

namespace mainstay::wire {

// Go refuses messages nested deeper than this; the outermost one counts.
inline constexpr size_t kGoDepthMax = 10'000;
// Our limit, because decoders recurse: a log entry, its txn, 1,024 more inside, and an operation.
inline constexpr size_t kDepthMax = 2 + 2 * 1024 + 2;

// Decoding costs half a microsecond a field, which may take two bytes. This many in a client's request
// hold up a loop for some tens of milliseconds.
inline constexpr size_t kRequestFieldsMax = 1 << 17;

// No longer name is looked up among the descriptors: protobuf's search is quadratic in its dots.
inline constexpr size_t kSymbolBytesMax = 256;

enum class Form : uint8_t {
  kCanonical,
  kIrregular,   // valid, but not canonical
  kTooComplex,  // valid, but nested deeper than kDepthMax, or with more fields than allowed
  // Go's three errors:
  kMalformed,
  kInvalidUtf8,
  kRecursionLimit,
};

inline bool Readable(Form form) {
  return form == Form::kCanonical || form == Form::kIrregular;
}

class Schema {
 public:
  // These take a lock: keep the result. REQUIRES: the type is linked into the program.
  static const Schema& Of(const google::protobuf::Descriptor& type);
  static const Schema& Named(std::string_view full_name);

  // `fields_max` counts fields and elements of lists at all depths.
  Form Inspect(std::string_view bytes, size_t fields_max = SIZE_MAX) const;
  // The schema of the message field `number`; null if there is no such field.
  const Schema* Child(uint32_t number) const;
  const google::protobuf::Descriptor& type() const { return *type_; }

 private:
  enum class Kind : uint8_t { kInt64, kInt32, kUint32, kBool, kBytes, kString, kMessage };
  struct Field {
    uint32_t number = 0;
    uint32_t tag = 0;  // in canonical form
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
  std::vector<Field> fields_;  // by number
};

}  // namespace mainstay::wire
