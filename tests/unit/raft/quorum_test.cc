// Tests the quorum arithmetic and the sorted lists of members.
#include "raft/quorum.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "raft/random.h"

namespace mainstay::raft {
namespace {

TEST(MajorityIndexTest, IsTheHighestIndexThatMoreThanHalfOfTheVotersHave) {
  SeededJitter random(1);
  Voters voters;
  for (uint64_t count = 1; count <= 9; ++count) {
    voters.emplace_back(count);
    for (int round = 0; round < 20; ++round) {
      std::map<MemberId, Index> matches;
      for (const MemberId id : voters) {
        matches[id] = Index(random.Below(10));
      }
      const auto majority_has = [&](Index index) {
        const auto has = [&](MemberId id) { return matches[id] >= index; };
        return 2 * std::ranges::count_if(voters, has) > std::ssize(voters);
      };
      const Index result = MajorityIndex(voters, [&](MemberId id) { return matches[id]; });
      ASSERT_TRUE(majority_has(result)) << count;
      ASSERT_FALSE(majority_has(result.Next())) << count;
    }
  }
}

TEST(SortedMembersTest, StaySortedAndFreeOfDuplicates) {
  Voters list;
  for (const uint64_t id : {5u, 1u, 3u, 3u}) {
    InsertMember(&list, MemberId(id));
  }
  EXPECT_EQ(list, (Voters{MemberId(1), MemberId(3), MemberId(5)}));
  for (const uint64_t id : {3u, 2u, 6u}) {
    EraseMember(&list, MemberId(id));
  }
  EXPECT_EQ(list, (Voters{MemberId(1), MemberId(5)}));
}

}  // namespace
}  // namespace mainstay::raft
