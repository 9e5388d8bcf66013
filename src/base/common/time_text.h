// Formats and parses wall-clock times. All functions are thread-safe.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "absl/time/time.h"

#include "base/common/time_types.h"

namespace mainstay {

// The formats of RFC 3339 in UTC.
inline constexpr char kRfc3339Millis[] = "%Y-%m-%dT%H:%M:%E3SZ";
inline constexpr char kRfc3339Micros[] = "%Y-%m-%dT%H:%M:%E6SZ";
inline constexpr char kRfc3339Nanos[] = "%Y-%m-%dT%H:%M:%E9SZ";

// Formats a time since the Unix epoch in UTC, with a format string of absl::FormatTime(). Pass
// seconds or milliseconds for a time that may lie after 2262, where WallTime ends.
template <class Duration>
std::string FormatWallTime(const char* format, Duration time) {
  return absl::FormatTime(format, absl::UnixEpoch() + absl::FromChrono(time), absl::UTCTimeZone());
}
// Like FormatWallTime(), but uses the time zone of the process.
std::string FormatLocalTime(const char* format, WallTime time);
// Reverses FormatWallTime(). Returns nullopt if `text` is invalid or outside the years 1970 to 2200.
std::optional<WallTime> ParseWallTime(const char* format, const std::string& text);

// Formats `time` as RFC 3339 in UTC, with milliseconds.
std::string TimeText(WallTime time);
// Parses an RFC 3339 time. Returns nullopt if `text` is invalid or outside the years 1970 to 2200.
std::optional<WallTime> ParseTimeText(const std::string& text);

}  // namespace mainstay
