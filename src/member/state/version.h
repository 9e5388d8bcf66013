// Versions as members tell them, of which major and minor count.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/common/semver.h"

namespace mainstay::server {

inline constexpr const auto& kServerVersion = kEtcdVersion;
// The oldest that a cluster can run, and what it runs while some member's version is unknown.
inline constexpr char kClusterVersionMin[] = "3.0.0";

// Parses the target of a downgrade as etcd does: "3.6" or any semantic version, such as "3.6.14" or
// "3.6.0-rc.1". Returns nullopt if it is neither.
std::optional<Version> ParseDowngradeTarget(std::string_view text);

// The version that a cluster should run now, if another than `current` (nullopt: none is decided).
// `lowest` is that of the oldest member's server, nullopt where one of them is not known. Never
// lower but to the target of a downgrade, one minor at a time.
std::optional<Version> DecideClusterVersion(std::optional<Version> current,
                                            std::optional<Version> lowest,
                                            std::optional<Version> downgrade_target);

}  // namespace mainstay::server
