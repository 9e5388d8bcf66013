// Cluster configurations (the sets of voters and learners), and pure functions that apply a
// membership change to them. A joint configuration has two sets of voters, outgoing and incoming,
// and every decision needs a majority of each.
//
// Invariants  A learner is not a voter. Each member of learners_next is an outgoing voter and not
//             an incoming one. Only a joint configuration may have learners_next or auto_leave.
//             CheckConfig() checks these rules.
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
  // The outgoing voters that will become learners when joint consensus ends.
  Voters learners_next;
  // If true, the leader ends joint consensus by itself, without waiting for a second change
  // request.
  bool auto_leave = false;

  bool IsVoter(MemberId id) const { return voters.Contains(id); }
  bool Contains(MemberId id) const { return IsVoter(id) || HasMember(learners, id); }
  friend bool operator==(const Config&, const Config&) = default;
};

// Converts a configuration to the form in which it is stored and sent.
ConfState ToConfState(const Config& config);
// Converts a ConfState to a Config. The member lists of `state` need not be sorted. Returns
// FailedPrecondition if the configuration is invalid.
StatusOr<Config> FromConfState(const ConfState& state);
// Returns FailedPrecondition if `config` violates an invariant listed at the top of this file.
Status CheckConfig(const Config& config);

// Returns the configuration that results from applying `change` to `config`.
StatusOr<Config> ChangeConfig(const Config& config, const ConfChangeV2& change);

// Like ChangeConfig(), but for a ConfState. The key-value store uses this function to maintain its
// own copy of the configuration, as of its applied index. It cannot use raft::Core's copy, because
// Core adopts a received snapshot's configuration before the store has installed that snapshot.
StatusOr<ConfState> ChangeConfState(const ConfState& state, const ConfChangeV2& change);

// Returns nullopt if `change` does not start joint consensus. Otherwise returns true if the leader
// will end joint consensus automatically, and false if a second change must end it.
std::optional<bool> EntersJoint(const ConfChangeV2& change);

}  // namespace mainstay::raft
