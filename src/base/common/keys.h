// Functions on key prefixes that the server and the client share.
#pragma once

#include <string>
#include <string_view>

namespace mainstay {

// Returns the range end that selects all keys with `prefix`. The result is "\0", which means no
// upper bound, if `prefix` is empty or consists only of 0xff bytes.
inline std::string RangeEndOfPrefix(std::string_view prefix) {
  std::string end(prefix);
  while (!end.empty() && static_cast<unsigned char>(end.back()) == 0xff) {
    end.pop_back();
  }
  if (end.empty()) {
    return std::string(1, '\0');
  }
  end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
  return end;
}

// Returns the key's group, which consists of its first two directories. For example, the group of
// "/registry/pods/a" is "/registry/pods/". A key with fewer directories has a shorter or empty
// group. The result points into `key`.
inline std::string_view KeyGroupOf(std::string_view key) {
  const size_t first = key.find('/', 1);
  if (first == std::string_view::npos) {
    return {};
  }
  const size_t second = key.find('/', first + 1);
  return key.substr(0, (second == std::string_view::npos ? first : second) + 1);
}

}  // namespace mainstay
