// Reads bytes from outside into protobuf's generated classes, with the verdict and the values of
// Go's protobuf. Use this instead of ParseFromString(), which differs from Go on some inputs.
//
// Invariants  Unknown fields are dropped, so a parsed message serializes to canonical form.
// Threads     Any.
// Limits      Messages nest kDepthMax deep at most (schema.h).
#pragma once

#include <optional>
#include <string_view>

#include "base/common/buffer.h"
#include "base/wire/schema.h"

namespace google::protobuf {
class Message;
}

namespace mainstay::wire {

// False if the bytes are not Readable(). REQUIRES: `out` has the schema's type.
[[nodiscard]] bool Parse(const Schema& schema,
                         std::string_view bytes,
                         google::protobuf::Message* out);

template <class Message>
[[nodiscard]] bool Parse(std::string_view bytes, Message* out) {
  static const Schema& schema = Schema::Of(*Message::descriptor());
  return Parse(schema, bytes, out);
}

Buffer Serialize(const google::protobuf::Message& message);

// The same message in canonical form. REQUIRES: Readable(schema.Inspect(bytes)).
Buffer Canonicalize(const Schema& schema, std::string_view bytes);

// The canonical form of what Mainstay up to commit 478a9be read from these bytes; nullopt if it
// refused them. That version logged requests as they came. It dropped the bits of a varint above
// 64, ignored wire types, and replaced a message that came twice instead of merging it.
std::optional<Buffer> CanonicalizeLegacy(const Schema& schema, std::string_view bytes);

}  // namespace mainstay::wire
