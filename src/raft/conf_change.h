// Cluster configurations (the sets of voters and learners), and pure functions that apply a
// membership change to them. A joint configuration has two sets of voters, outgoing and incoming,
// and every decision needs a majority of each.
//
// Invariants  CheckConfig() enforces these. A learner is not a voter. Each member of learners_next
//             is an outgoing voter and not an incoming one. Only a joint configuration may have
//             learners_next or auto_leave.
// Errors      An invalid change yields FailedPrecondition. The result is deterministic, so all
//             members reject the same changes.
// Sources     Raft thesis 4.1 (single-server changes) and 4.3 (joint consensus). The rules for
//             learners follow etcd's raft/confchange.
#pragma once

#include <optional>

#include "base/common/status.h"
#include "raft/quorum.h"
#include "raft/types.h"

namespace mainstay::raft {

// The in-memory form of a ConfState. All member lists are sorted.
struct Config {
  JointVoters voters;
  Voters learners;
  // Outgoing voters that become learners when the joint configuration is left.
  Voters learners_next;
  // If true, the leader leaves the joint configuration without a further request.
  bool auto_leave = false;

  bool IsVoter(MemberId id) const { return voters.Contains(id); }
  bool Contains(MemberId id) const { return IsVoter(id) || HasMember(learners, id); }
  friend bool operator==(const Config&, const Config&) = default;
};

// Converts a configuration to the form in which it is stored and sent.
ConfState ToConfState(const Config& config);
// Converts a ConfState, and sorts its member lists in case the sender did not. Returns
// FailedPrecondition if the configuration is invalid.
StatusOr<Config> FromConfState(const ConfState& state);
// Returns FailedPrecondition if `config` violates one of the invariants above.
Status CheckConfig(const Config& config);

// Returns the configuration that results from applying `change` to `config`.
StatusOr<Config> ChangeConfig(const Config& config, const ConfChangeV2& change);

// Like ChangeConfig(), for a ConfState. The store uses this to track the configuration at its own
// applied index, because the core's configuration can jump ahead when a snapshot arrives.
StatusOr<ConfState> ChangeConfState(const ConfState& state, const ConfChangeV2& change);

// Returns nullopt if `change` does not enter a joint configuration. Otherwise returns whether that
// configuration is left automatically.
std::optional<bool> EntersJoint(const ConfChangeV2& change);

}  // namespace mainstay::raft
