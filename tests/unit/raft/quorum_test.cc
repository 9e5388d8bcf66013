// Tests the voter sets of simple and joint configurations (Raft thesis, section 4.3).
// tests/property/raft/quorum_test.cc tests their commit indexes and vote results.
#include "raft/quorum.h"

#include <gtest/gtest.h>

namespace mainstay::raft {
namespace {

Voters VotersOf(std::initializer_list<uint64_t> ids) {
  Voters out;
  for (uint64_t id : ids) {
    out.emplace_back(id);
  }
  return out;
}

Index TenTimesId(MemberId id) {
  return Index(id.value() * 10);
}

TEST(JointQuorumTest, AnEmptyOutgoingHalfIsAPlainConfiguration) {
  const JointVoters plain{VotersOf({1, 2, 3}), {}};
  EXPECT_FALSE(plain.is_joint());
  EXPECT_EQ(plain.CommittedIndex(TenTimesId), Index(20));
  EXPECT_FALSE(plain.IsSole(MemberId(1)));
  EXPECT_TRUE((JointVoters{VotersOf({1}), {}}).IsSole(MemberId(1)));
  EXPECT_FALSE((JointVoters{VotersOf({1}), VotersOf({1, 2})}).IsSole(MemberId(1)));
}

TEST(JointQuorumTest, AllListsEachMemberOnce) {
  EXPECT_EQ((JointVoters{VotersOf({1, 2, 4}), VotersOf({2, 3})}).All(), VotersOf({1, 2, 3, 4}));
}

}  // namespace
}  // namespace mainstay::raft
