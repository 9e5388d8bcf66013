// The rules are those of decideClusterVersion() and convertToClusterVersion() in etcd 3.7. The
// leader of a mixed cluster may run either server, and with different rules each leader change
// could change the cluster version.
#include "member/state/version.h"

#include <algorithm>

#include "absl/strings/ascii.h"

namespace mainstay::member {
namespace {

bool IsOneMinorBelow(const Version& target, const Version& from) {
  return target.major == from.major && target.minor == from.minor - 1;
}

// Removes the pre-release or build suffix that starts at `separator`. Returns false if the suffix
// is malformed. As in semantic versioning, a suffix consists of non-empty identifiers of letters,
// digits and hyphens, with dots between them. The suffix is otherwise ignored, and is checked only
// so that Mainstay rejects the targets that etcd rejects.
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
  // The build suffix goes first, because it comes last and may itself contain a hyphen.
  return StripIdentifiers(&text, '+') && StripIdentifiers(&text, '-') ? ParseServerVersion(text)
                                                                      : std::nullopt;
}

}  // namespace

std::optional<Version> ParseDowngradeTarget(std::string_view text) {
  // The second attempt accepts a target without a patch number, such as "3.6".
  const std::optional<Version> full = ParseSemanticVersion(text);
  return full ? full : ParseSemanticVersion(std::string(text) + ".0");
}

std::optional<Version> DecideClusterVersion(std::optional<Version> current,
                                            std::optional<Version> lowest,
                                            std::optional<Version> downgrade_target) {
  if (!current) {
    // A member whose version is unknown may be old, and the version can be raised later but not
    // lowered. So the cluster starts with the lowest possible version in that case.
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
  // An older member does not lower the version, because the store may use newer features. The
  // version rises only as far as the oldest member, because etcd panics on a cluster version above
  // its own. The test of the major version only mirrors etcd, which has no upgrade across major
  // versions.
  return current->major == lowest->major && *current < *lowest ? lowest : std::nullopt;
}

}  // namespace mainstay::member
