// Version holds the major and minor numbers of an etcd version. It omits the patch number, which
// never affects compatibility.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/text.h"

namespace mainstay {

// The etcd version that Mainstay's binaries report to clients and peers.
inline constexpr char kEtcdVersion[] = "3.7.4";

struct Version {
  int major = 0;
  int minor = 0;
  std::string Full() const { return std::to_string(major) + "." + std::to_string(minor) + ".0"; }
  std::string Short() const { return std::to_string(major) + "." + std::to_string(minor); }
  friend auto operator<=>(const Version&, const Version&) = default;
};

// Parses a version such as "3.7.0" or "3.8.0-alpha.0", ignoring any suffix that begins with '-' or
// '+'. Returns nullopt unless the version has three numbers.
inline std::optional<Version> ParseServerVersion(std::string_view text) {
  const std::vector<std::string> parts = Split(text.substr(0, text.find_first_of("-+")), '.');
  if (parts.size() != 3 || !ToInteger<int>(parts[2])) {
    return std::nullopt;
  }
  const std::optional<int> major = ToInteger<int>(parts[0]);
  const std::optional<int> minor = ToInteger<int>(parts[1]);
  return major && minor ? std::optional(Version{*major, *minor}) : std::nullopt;
}

}  // namespace mainstay
