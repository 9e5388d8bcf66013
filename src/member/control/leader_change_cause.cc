#include "member/control/leader_change_cause.h"

namespace mainstay::member {

std::string_view Describe(LeaderChangeCause cause) {
  switch (cause) {
    case LeaderChangeCause::kUnknown:
      break;
    case LeaderChangeCause::kStartup:
      return "there was no leader after startup";
    case LeaderChangeCause::kNoHeartbeat:
      return "the leader sent no heartbeat for an election timeout";
    case LeaderChangeCause::kLeaderDown:
      return "the leader's process stopped";
    case LeaderChangeCause::kHandedOver:
      return "the leader handed over, for example to shut down";
    case LeaderChangeCause::kLostQuorum:
      return "the leader lost contact with the majority";
    case LeaderChangeCause::kRequested:
      return "a client moved the leadership or removed the leader";
    case LeaderChangeCause::kDiskStalled:
      return "the leader's disk stalled";
    case LeaderChangeCause::kStoreFaulty:
      return "the leader's store was faulty";
    case LeaderChangeCause::kSlowDisk:
      return "the leader's disk was slow";
    case LeaderChangeCause::kFullDisk:
      return "the leader's disk was full";
    case LeaderChangeCause::kRelayed:
      return "the leader had no direct link to a member";
    case LeaderChangeCause::kDistant:
      return "the leader was far from the majority";
    case LeaderChangeCause::kLossy:
      return "the leader's links lost packets";
    case LeaderChangeCause::kCannotCommit:
      return "the leader's entries did not reach the majority";
    case LeaderChangeCause::kApplyStalled:
      return "the leader's applier or watches stalled";
  }
  return "unknown, because no responding member saw the cause";
}

}  // namespace mainstay::member
