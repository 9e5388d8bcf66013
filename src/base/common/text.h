// Splitting, trimming and joining text, and reading integers from it. Debian's Abseil has its own
// string_view, so these wrap its functions for the standard one.
#pragma once

#include <charconv>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay {

// Keeps empty parts, so the empty text has one part.
std::vector<std::string> Split(std::string_view text, char separator);
// Removes ASCII white space from both ends.
std::string_view Trim(std::string_view text);
std::string Join(const std::vector<std::string>& parts, std::string_view separator);

// Nullopt unless the whole text is one number that fits T. It allows no '+', blank or prefix.
template <class T>
std::optional<T> ToInteger(std::string_view text, int base = 10) {
  T value = 0;
  const char* const end = text.data() + text.size();
  const auto result = std::from_chars(text.data(), end, value, base);
  return result.ec == std::errc() && result.ptr == end ? std::optional(value) : std::nullopt;
}

}  // namespace mainstay
