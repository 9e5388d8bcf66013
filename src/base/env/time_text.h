// Formats and parses wall-clock times. All functions use UTC and are thread-safe.
#pragma once

#include <optional>
#include <string>

#include "base/env/clock.h"

namespace mainstay {

// Formats `time` with a format string of absl::FormatTime().
std::string FormatWallTime(const char* format, WallTime time);
// Reverses FormatWallTime(). Returns nullopt if `text` is invalid or outside the years 1970 to 2200.
std::optional<WallTime> ParseWallTime(const char* format, const std::string& text);

// Formats `time` as RFC 3339 in UTC, with milliseconds.
std::string TimeText(WallTime time);
// Parses an RFC 3339 time. Returns nullopt if `text` is invalid or outside the years 1970 to 2200.
std::optional<WallTime> ParseTimeText(const std::string& text);

}  // namespace mainstay
