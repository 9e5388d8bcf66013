// Parses the input lines of `txn` and `watch --interactive`, with the same syntax as etcdctl.
//
// Threads     All functions are thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::cmd {

// Splits `line` into words at whitespace. A word in double quotes may contain Go's escape
// sequences, and a word in single quotes is taken literally. A quote character without a closing
// quote is ignored. Returns InvalidArgument for an invalid escape sequence.
absl::StatusOr<std::vector<std::string>> SplitWords(std::string_view line);

// Parses a comparison of the form TARGET("key") OP "value". TARGET is version (or ver), create (c),
// mod (m), value (val) or lease, and OP is =, !=, < or >. A lease ID is hexadecimal. If the line is
// malformed, returns InvalidArgument with a message for the user.
absl::StatusOr<etcdserverpb::Compare> ParseComparison(std::string_view line);

}  // namespace mainstay::cmd
