// Summarizes a request for the server log and the audit log.
//
// Invariants  I1 A string or bytes field is shown only if its name is on a fixed list, so values,
//                passwords and tokens are never logged. For a field named "value", only its size is
//                shown.
// Threads     All functions are thread-safe.
// Limits      Describe() truncates a key to 256 bytes, and adds no more fields once the text reaches
//             1,024 bytes. DescribeAsJson() truncates a key to 1,024 bytes and omits no operation, so
//             the size of the message bounds its result.
#pragma once

#include <string>
#include <string_view>

#include "base/wire/schema.h"

namespace mainstay::wire {

// Returns a summary of the encoded message `bytes`, such as `key:"a" value_size:3 lease:7`. The
// only texts in the summary are keys.
std::string Describe(const Schema& schema, std::string_view bytes);

// Returns a summary of `bytes` as a JSON object, such as `{"key":"a","value_size":3,"lease":"1f"}`.
// Besides keys, the summary has texts such as the names of users and roles, in the form of
// PrintableText(). Lease IDs and member IDs are in hex.
// REQUIRES: `bytes` is in canonical form (see schema.h), which also limits its depth.
std::string DescribeAsJson(const Schema& schema, std::string_view bytes);

// Returns a key or a name as printable UTF-8, with the escapes of a Go string literal, such as `\n`
// and `\xff`. Of a text that is longer than 1,024 bytes, returns the beginning followed by `\...`.
std::string PrintableText(std::string_view text);

}  // namespace mainstay::wire
