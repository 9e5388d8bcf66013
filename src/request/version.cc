#include "request/version.h"

namespace mainstay::server {
namespace {

bool IsOneMinorBelow(const Version& target, const Version& from) {
  return target.major == from.major && target.minor == from.minor - 1;
}

}  // namespace

std::optional<Version> ParseDowngradeTarget(std::string_view text) {
  if (text.find_first_of("-+") != text.npos) {
    return std::nullopt;
  }
  const std::optional<Version> full =
      text.ends_with(".0") ? ParseServerVersion(text) : std::nullopt;
  return full ? full : ParseServerVersion(std::string(text) + ".0");
}

std::optional<Version> DecideClusterVersion(std::optional<Version> current,
                                            std::optional<Version> lowest,
                                            std::optional<Version> downgrade_target) {
  if (!current) {
    return lowest ? lowest : ParseServerVersion(kClusterVersionMin);
  }
  if (!lowest) {
    return std::nullopt;
  }
  if (downgrade_target) {
    const bool possible = *downgrade_target != *current &&
                          IsOneMinorBelow(*downgrade_target, *current) &&
                          IsOneMinorBelow(*downgrade_target, *lowest);
    return possible ? downgrade_target : std::nullopt;
  }
  return current->major == lowest->major && *current < *lowest ? lowest : std::nullopt;
}

}  // namespace mainstay::server
