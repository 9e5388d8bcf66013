// The rules are etcd's, because the leader of a mixed cluster may run either server.
#include "member/state/version.h"

#include <algorithm>

#include "absl/strings/ascii.h"

namespace mainstay::member {
namespace {

bool IsOneMinorBelow(const Version& target, const Version& from) {
  return target.major == from.major && target.minor == from.minor - 1;
}

// Removes the pre-release or build suffix that starts at `separator`. Returns false if the suffix
// is malformed.
bool StripIdentifiers(std::string_view* version, char separator) {
  const size_t at = std::min(version->find(separator), version->size());
  const std::string_view part = version->substr(std::min(at + 1, version->size()));
  *version = version->substr(0, at);
  const auto allowed = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '.';
  };
  return std::all_of(part.begin(), part.end(), allowed) && !part.starts_with('.') &&
         !part.ends_with('.') && part.find("..") == part.npos;
}

std::optional<Version> ParseSemanticVersion(std::string_view text) {
  return StripIdentifiers(&text, '+') && StripIdentifiers(&text, '-') ? ParseServerVersion(text)
                                                                      : std::nullopt;
}

}  // namespace

std::optional<Version> ParseDowngradeTarget(std::string_view text) {
  const std::optional<Version> full = ParseSemanticVersion(text);
  return full ? full : ParseSemanticVersion(std::string(text) + ".0");
}

std::optional<Version> DecideClusterVersion(std::optional<Version> current,
                                            std::optional<Version> lowest,
                                            std::optional<Version> downgrade_target) {
  if (!current) {
    return lowest ? lowest : ParseServerVersion(kClusterVersionMin);
  }
  // The member whose version is unknown may be too old for any change.
  if (!lowest) {
    return std::nullopt;
  }
  if (downgrade_target) {
    // etcd can read the data of only the next minor version. So the target must be one below both
    // the cluster and its oldest member. Once it is reached, the version stays there, although the
    // members that are not replaced yet would allow a higher one.
    const bool possible = *downgrade_target != *current &&
                          IsOneMinorBelow(*downgrade_target, *current) &&
                          IsOneMinorBelow(*downgrade_target, *lowest);
    return possible ? downgrade_target : std::nullopt;
  }
  // An older member does not lower the version, because the store may use newer features.
  return current->major == lowest->major && *current < *lowest ? lowest : std::nullopt;
}

}  // namespace mainstay::member
