// Quorum arithmetic: which index a set of acknowledgments commits, and whether a set of votes wins
// an election.
//
// Invariants  Voter lists are sorted and have no duplicates.
// Threads     The functions keep no state, and any thread may call them.
// Sources     Raft paper 5.2 and 5.3.
#pragma once

#include <map>
#include <vector>

#include "absl/functional/function_ref.h"

#include "raft/types.h"

namespace mainstay::raft {

enum class VoteResult : uint8_t { kPending, kLost, kWon };

using Voters = std::vector<MemberId>;
// A callback that returns the highest log index that the given member has acknowledged.
using MatchOf = absl::FunctionRef<Index(MemberId)>;

// Returns the highest index that a majority of `voters` has acknowledged.
// REQUIRES: `voters` is not empty.
Index MajorityIndex(const Voters& voters, MatchOf match);
// Returns kWon if a majority of `voters` voted yes, kLost if that has become impossible, and
// kPending otherwise. A voter that is missing from `votes` has not voted yet.
VoteResult MajorityVote(const Voters& voters, const std::map<MemberId, bool>& votes);

// These functions find, add and remove a member ID in a sorted list. The list stays sorted.
bool HasMember(const Voters& list, MemberId id);
void InsertMember(Voters* list, MemberId id);
void EraseMember(Voters* list, MemberId id);

}  // namespace mainstay::raft
