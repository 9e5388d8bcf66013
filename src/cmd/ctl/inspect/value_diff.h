// Shows the difference between two stored values.
//
// Threads     DiffValues() is thread-safe.
// Limits      See value_lines.h. The search for the shortest difference stops after two million steps,
//             and the remaining lines are then shown as replaced.
#pragma once

#include <string>
#include <string_view>

namespace mainstay::cli {

// Returns the hunks of a unified diff between the lines (see ValueLines()) of two values. If there are
// no hunks, returns a sentence that says why. The result is valid UTF-8, has no control characters but
// newlines, and fits in 100 columns. A line that is too long ends with a backslash and continues in
// the next line, or ends with "..." if it is unchanged.
std::string DiffValues(std::string_view before, std::string_view after);

}  // namespace mainstay::cli
