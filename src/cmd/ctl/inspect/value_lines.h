// Turns a stored value into lines that a person can read and a diff can compare.
//
// Threads     ValueLines() is thread-safe.
// Limits      The result has at most kValueLinesMax lines. Protobuf messages are taken apart to a depth
//             of 16, and JSON to a depth of 32.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"

namespace mainstay::cli {

inline constexpr size_t kValueLinesMax = 100'000;

// Returns the lines of `value`, which may contain any bytes. JSON is indented. A Kubernetes object in
// protobuf encoding becomes one line of the form "path: value" for each field. Any other value is
// split at its newlines. Fails if the value is encrypted or has too many lines. The error's text is a
// clause about "the value".
StatusOr<std::vector<std::string>> ValueLines(std::string_view value);

}  // namespace mainstay::cli
