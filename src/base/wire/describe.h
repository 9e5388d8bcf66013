// Describes a request for the log, in the style of protobuf's text format.
//
// Invariants  I1 of all strings and bytes, only fields named "key" and "range_end" are shown, so no
//                value, password or token is. A field named "value" shows its size.
// Threads     Any.
// Limits      A key is cut after 256 bytes, and no field is added once the text has 1,024.
#pragma once

#include <string>
#include <string_view>

#include "base/wire/schema.h"

namespace mainstay::wire {

// Returns a text such as `key:"a" value_size:3 lease:7`.
std::string Describe(const Schema& schema, std::string_view bytes);

}  // namespace mainstay::wire
