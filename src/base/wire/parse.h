// Parses untrusted bytes into protobuf's generated classes. It accepts the same inputs and produces
// the same values as Go's protobuf library, which etcd uses. Use it instead of ParseFromString(),
// which differs from Go on some inputs.
//
// Invariants  Unknown fields are dropped. Serializing a parsed message therefore always gives the
//             one standard ("canonical") encoding that schema.h defines.
// Threads     All functions are thread-safe.
// Limits      Messages may be nested at most kDepthMax levels deep.
#pragma once

#include <optional>
#include <string_view>

#include "base/common/buffer.h"
#include "base/wire/schema.h"

namespace google::protobuf {
class Message;
}

namespace mainstay::wire {

// Parses `bytes` into `*out`. Returns false if the message is invalid or nested too deeply.
// REQUIRES: `out` has the message type of `schema`.
[[nodiscard]] bool Parse(const Schema& schema,
                         std::string_view bytes,
                         google::protobuf::Message* out);

// Like the function above, but finds the schema from the type of `*out`.
template <class Message>
[[nodiscard]] bool Parse(std::string_view bytes, Message* out) {
  static const Schema& schema = Schema::Of(*Message::descriptor());
  return Parse(schema, bytes, out);
}

// Returns the serialized `message`.
Buffer Serialize(const google::protobuf::Message& message);

// Re-encodes the message `bytes` in canonical form, which is the encoding that protobuf's C++
// classes produce (see schema.h). REQUIRES: Readable(schema.Inspect(bytes)).
Buffer Canonicalize(const Schema& schema, std::string_view bytes);

}  // namespace mainstay::wire
