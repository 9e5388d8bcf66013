// The reasons for which a leadership ends. placement.cc has the rules by which a leader hands over.
#pragma once

#include <cstdint>
#include <string_view>

namespace mainstay::member {

// Why a leadership ended. A later value is a more direct observation than an earlier one.
// Members send these numbers to each other.
enum class LeaderChangeCause : uint8_t {
  kUnknown,
  kStartup,
  kNoHeartbeat,
  kLeaderDown,
  kHandedOver,
  kLostQuorum,
  kRequested,
  kDiskStalled,
  kStoreFaulty,
  kSlowDisk,
  kFullDisk,
  kRelayed,
  kDistant,
  kLossy,
  kCannotCommit,
  kApplyStalled,
  kLast = kApplyStalled,
};
// Returns a clause for operators, such as "the leader's disk was slow".
std::string_view Describe(LeaderChangeCause cause);

}  // namespace mainstay::member
