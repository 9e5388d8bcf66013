#include "base/env/time_text.h"

#include "absl/time/time.h"

namespace mainstay {

std::string FormatWallTime(const char* format, WallTime time) {
  return absl::FormatTime(format, absl::FromUnixNanos(time.count()), absl::UTCTimeZone());
}

std::optional<WallTime> ParseWallTime(const char* format, const std::string& text) {
  absl::Time time;
  if (!absl::ParseTime(format, text, &time, nullptr) || time < absl::UnixEpoch() ||
      time > absl::FromCivil(absl::CivilYear(2201), absl::UTCTimeZone())) {
    return std::nullopt;
  }
  return WallTime(absl::ToUnixNanos(time));
}

std::string TimeText(WallTime time) {
  return FormatWallTime("%Y-%m-%dT%H:%M:%E3SZ", time);
}

std::optional<WallTime> ParseTimeText(const std::string& text) {
  return ParseWallTime(absl::RFC3339_full, text);
}

}  // namespace mainstay
