// Every reason for which a leadership ends. `mainstayctl status` shows them for the last elections.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iterator>
#include <string_view>

namespace mainstay::member {

// A later value is a more direct observation than an earlier one, and wins if members disagree. For
// example, a follower sees only that heartbeats have stopped (kNoHeartbeat), while the leader knows
// that it has lost its quorum (kLostQuorum).
//
// Members send these numbers to each other, so they must not change. The causes that have a label
// in kLeaderChangeCauses are decided in placement.cc.
enum class LeaderChangeCause : uint8_t {
  kUnknown,
  kStartup,
  kNoHeartbeat,  // Raft's election timeout.
  kLeaderDown,   // The leader's port refuses connections, so its followers campaign at once.
  kHandedOver,   // The leader has received SIGTERM, or a request to remove itself.
  kLostQuorum,   // Raft's check of the quorum.
  kRequested,    // MoveLeader, or the removal of the leader through another member.
  kDiskStalled,
  kStoreFaulty,  // A member whose store is under repair may not lead (member/repair).
  kSlowDisk,
  kFullDisk,
  kRelayed,
  kDistant,
  kLossy,
  kCannotCommit,
  kApplyStalled,
  kCannotSendSnapshot,
};

struct LeaderChangeText {
  std::string_view description;  // A clause for operators.
  const char* label = nullptr;   // The label in mainstay_leader_handovers_total.
};
// The texts of the causes, in the same order.
inline constexpr LeaderChangeText kLeaderChangeCauses[] = {
    {"unknown, because no responding member saw the cause"},
    {"there was no leader after startup"},
    {"the leader sent no heartbeat for an election timeout"},
    {"the leader's process stopped"},
    {"the leader handed over, for example to shut down"},
    {"the leader lost contact with the majority"},
    {"a client moved the leadership or removed the leader"},
    {"the leader's disk stalled", "stalled_disk"},
    {"the leader's store was faulty"},
    {"the leader's disk was slow", "slow_disk"},
    {"the leader's disk was full", "full_disk"},
    {"the leader had no direct link to a member", "relayed"},
    {"the leader was far from the majority", "distant"},
    {"the leader's links lost packets", "lossy"},
    {"the leader's entries did not reach the majority", "cannot_commit"},
    {"the leader's applier or watches stalled", "stalled_apply"},
    {"the leader could not send a snapshot to a member", "cannot_send_snapshot"},
};
static_assert(std::size(kLeaderChangeCauses) ==
              static_cast<size_t>(LeaderChangeCause::kCannotSendSnapshot) + 1);

// Returns the description of `cause`. A cause that only a later version knows counts as unknown.
constexpr std::string_view Describe(LeaderChangeCause cause) {
  const auto index = static_cast<size_t>(cause);
  return kLeaderChangeCauses[index < std::size(kLeaderChangeCauses) ? index : 0].description;
}

}  // namespace mainstay::member
