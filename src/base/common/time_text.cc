#include "base/common/time_text.h"

#include <ctime>

namespace mainstay {

std::string FormatLocalTime(const char* format, WallTime time) {
  // Ask the C library for the offset, because Abseil ignores POSIX rules such as TZ=JST-9.
  const std::time_t seconds = std::chrono::floor<std::chrono::seconds>(time).count();
  std::tm parts{};
  ::localtime_r(&seconds, &parts);
  return absl::FormatTime(format, absl::FromUnixNanos(time.count()),
                          absl::FixedTimeZone(static_cast<int>(parts.tm_gmtoff)));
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
  return FormatWallTime(kRfc3339Millis, time);
}

std::optional<WallTime> ParseTimeText(const std::string& text) {
  return ParseWallTime(absl::RFC3339_full, text);
}

}  // namespace mainstay
