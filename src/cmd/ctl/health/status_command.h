// The part of the output of `mainstayctl status` that `doctor` shows too.
#pragma once

#include <string>

#include "proto/mainstay/status.pb.h"

namespace mainstay::cli {

// Returns a text such as "3 of 3 voters healthy; can survive 1 more failure".
std::string HealthLine(const ClusterStatusResponse& status);

// Returns true if `member` responds, but belongs to another cluster or lineage than the reporting
// member.
inline bool IsForeign(const MemberReport& member) {
  return member.problem().starts_with("belongs to another ");
}

}  // namespace mainstay::cli
