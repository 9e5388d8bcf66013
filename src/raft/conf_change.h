// Pure functions that check a cluster configuration and apply a change to it. As in etcd, a change
// adds or removes at most one voter, so any old majority overlaps any new majority.
//
// Errors      An invalid change yields FailedPrecondition. The result is deterministic, so all
//             members reject the same changes.
// Sources     Raft thesis 4.1. The rules for learners follow etcd's raft/confchange.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "raft/quorum.h"
#include "raft/types.h"

namespace mainstay::raft {

// Returns true if `id` is a voter or a learner in `state`.
bool IsMember(const ConfState& state, MemberId id);

// Returns `state` with sorted lists. Returns FailedPrecondition if a learner is also a voter, or if
// a member has the ID 0.
StatusOr<ConfState> CheckedConfState(ConfState state);

// Returns the configuration that results from applying `change` to `state`. As in etcd, a change of
// member 0 leaves the members as they are.
StatusOr<ConfState> ChangeConfState(const ConfState& state, const ConfChange& change);

// Returns the change that replaces all places. It is an update of member 0, which etcd rejects
// without harm, because it has no such member. Its context must be JSON. etcd skips the validation
// when it replays an applied entry, and then panics on a context that it cannot parse.
ConfChange ChangeOfPlaces(const Places& places);
// Returns the places that `change` sets, or nullopt if it is another kind of change.
std::optional<Places> PlacesOf(const ConfChange& change);
// Parses the context of a change of places. Returns nullopt if `text` is anything else.
std::optional<Places> PlacesFromJson(std::string_view text);
// Returns the text that PlacesFromJson() parses.
std::string PlacesToJson(const Places& places);

}  // namespace mainstay::raft
