// The rules for choosing the cluster version. Only the major and minor numbers of a version matter.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/common/semver.h"

namespace mainstay::member {

inline constexpr const auto& kServerVersion = kEtcdVersion;
// The lowest possible cluster version. A new cluster uses it until the versions of all members are
// known.
inline constexpr char kClusterVersionMin[] = "3.0.0";

// Parses the target of a downgrade as etcd does: "3.6" or any semantic version, such as "3.6.14" or
// "3.6.0-rc.1". Returns nullopt if it is neither.
std::optional<Version> ParseDowngradeTarget(std::string_view text);

// Returns the version that the cluster should switch to, or nullopt if it should keep its `current`
// version.
//
// `current` is nullopt if the cluster has no version yet. `lowest` is the lowest server version
// among the members, or nullopt if any member's version is unknown. `downgrade_target` is set
// during a downgrade. Only a downgrade lowers the cluster version, and only by one minor version.
std::optional<Version> DecideClusterVersion(std::optional<Version> current,
                                            std::optional<Version> lowest,
                                            std::optional<Version> downgrade_target);

}  // namespace mainstay::member
