// Quorum arithmetic: which index a set of acknowledgments commits, and whether a set of votes wins
// an election. A joint configuration needs a majority of both its old and its new voters.
//
// Invariants  Voter lists are sorted and have no duplicates. An empty list counts as having a
//             majority for any vote or index. Outside joint consensus, the list of old voters is
//             empty, so only the current voters decide.
// Threads     The functions keep no state, and any thread may call them.
// Sources     Raft paper 5.2 and 5.3. Raft thesis 4.3 (joint consensus).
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

// A value above every log index. MajorityIndex() returns it for an empty list of voters, so that an
// empty list never holds back the commit index.
inline constexpr Index kAllIndexes{~uint64_t{0}};

// Returns the highest index that a majority of `voters` has acknowledged.
Index MajorityIndex(const Voters& voters, MatchOf match);
// Returns kWon if a majority of `voters` voted yes, kLost if that has become impossible, and
// kPending otherwise. A voter that is missing from `votes` has not voted yet.
VoteResult MajorityVote(const Voters& voters, const std::map<MemberId, bool>& votes);

// The voters of a configuration. `outgoing` holds the old voters during joint consensus, and is
// empty otherwise.
struct JointVoters {
  Voters incoming;
  Voters outgoing;

  bool is_joint() const { return !outgoing.empty(); }
  bool Contains(MemberId id) const;
  // Returns the union of the incoming and outgoing voters, sorted.
  Voters All() const;
  // Returns true if `id` is the only voter.
  bool IsSole(MemberId id) const { return outgoing.empty() && incoming == Voters{id}; }
  // Returns the highest index that majorities of both voter sets have acknowledged.
  Index CommittedIndex(MatchOf match) const;
  // Returns the result of an election that needs a majority of both voter sets.
  VoteResult Vote(const std::map<MemberId, bool>& votes) const;
  friend bool operator==(const JointVoters&, const JointVoters&) = default;
};

// These functions find, add and remove a member ID in a sorted list. The list stays sorted.
bool HasMember(const Voters& list, MemberId id);
void InsertMember(Voters* list, MemberId id);
void EraseMember(Voters* list, MemberId id);

}  // namespace mainstay::raft
