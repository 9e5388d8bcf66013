// Summarizes a request for the server log, in the style of protobuf's text format.
//
// Invariants  I1 The only string or bytes fields shown are "key" and "range_end", so values,
//                passwords and tokens are never logged. For a field named "value", only its size is
//                shown.
// Threads     Describe() is thread-safe.
// Limits      A key is truncated to 256 bytes. No more fields are added once the text reaches 1,024
//             bytes.
#pragma once

#include <string>
#include <string_view>

#include "base/wire/schema.h"

namespace mainstay::wire {

// Returns a summary of the encoded message `bytes`, such as `key:"a" value_size:3 lease:7`.
std::string Describe(const Schema& schema, std::string_view bytes);

}  // namespace mainstay::wire
