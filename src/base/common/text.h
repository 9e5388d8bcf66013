// Helpers for splitting, trimming and joining strings and for parsing integers. Abseil has similar
// functions, but in Debian's build of Abseil they do not accept std::string_view.
#pragma once

#include <charconv>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay {

// Splits `text` at each separator. Empty parts are kept, so an empty string gives one empty part.
std::vector<std::string> Split(std::string_view text, char separator);
// Removes ASCII white space from both ends.
std::string_view Trim(std::string_view text);
std::string Join(const std::vector<std::string>& parts, std::string_view separator);

// Parses `text` as an integer. Returns nullopt unless the whole text is a number that fits in T. A
// plus sign, whitespace and a base prefix are not accepted.
template <class T>
std::optional<T> ToInteger(std::string_view text, int base = 10) {
  T value = 0;
  const char* const end = text.data() + text.size();
  const auto result = std::from_chars(text.data(), end, value, base);
  return result.ec == std::errc() && result.ptr == end ? std::optional(value) : std::nullopt;
}

}  // namespace mainstay
