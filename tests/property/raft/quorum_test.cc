// Compares the commit index and the vote result of 50,000 random configurations with a brute-force
// model (Raft paper, sections 5.2 and 5.3). A failure prints its seed.
#include "raft/quorum.h"

#include <gtest/gtest.h>

#include "raft/random.h"

namespace mainstay::raft {
namespace {

using Matches = std::map<MemberId, Index>;
using Votes = std::map<MemberId, bool>;

bool NaiveHas(const Voters& voters, const Matches& matches, Index index) {
  size_t count = 0;
  for (MemberId id : voters) {
    const auto at = matches.find(id);
    count += (at == matches.end() ? Index(0) : at->second) >= index ? 1 : 0;
  }
  return 2 * count > voters.size();
}

// Returns the highest index that a majority of the voters has, by trying each index in turn.
Index NaiveCommitted(const Voters& voters, const Matches& matches) {
  Index index{20};
  while (!NaiveHas(voters, matches, index)) {
    index = index.Prev();
  }
  return index;
}

bool NaiveWins(const Voters& voters, const Votes& votes, bool open_votes_are) {
  size_t yes = 0;
  for (MemberId id : voters) {
    const auto at = votes.find(id);
    yes += (at == votes.end() ? open_votes_are : at->second) ? 1 : 0;
  }
  return 2 * yes > voters.size();
}

VoteResult NaiveVote(const Voters& voters, const Votes& votes) {
  if (NaiveWins(voters, votes, false)) {
    return VoteResult::kWon;
  }
  return NaiveWins(voters, votes, true) ? VoteResult::kPending : VoteResult::kLost;
}

Voters RandomVoters(SeededJitter* random, size_t count_max) {
  Voters voters;
  for (uint64_t id = 1; id <= 9 && voters.size() < count_max; ++id) {
    if (random->Below(2) == 0 || (id == 9 && voters.empty())) {
      voters.emplace_back(id);
    }
  }
  return voters;
}

TEST(QuorumTest, MatchesANaiveModelInRandomConfigurations) {
  for (uint64_t seed = 1; seed <= 50'000; ++seed) {
    SeededJitter random(seed);
    const Voters voters = RandomVoters(&random, 1 + random.Below(7));
    Matches matches;
    Votes votes;
    for (uint64_t id = 1; id <= 9; ++id) {
      if (random.Below(4) != 0) {
        matches[MemberId(id)] = Index(random.Below(20));
      }
      if (random.Below(3) != 0) {
        votes[MemberId(id)] = random.Below(2) == 0;
      }
    }
    const auto match = [&matches](MemberId id) {
      const auto at = matches.find(id);
      return at == matches.end() ? Index(0) : at->second;
    };
    ASSERT_EQ(MajorityIndex(voters, match), NaiveCommitted(voters, matches)) << "seed " << seed;
    ASSERT_EQ(MajorityVote(voters, votes), NaiveVote(voters, votes)) << "seed " << seed;
  }
}

}  // namespace
}  // namespace mainstay::raft
