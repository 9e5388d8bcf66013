// Tests the boundary cases of simple and joint majorities (Raft paper, section 5.2; Raft thesis,
// section 4.3). tests/property/raft/quorum_test.cc adds randomized tests.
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

TEST(MajorityTest, CommitsWhatMoreThanHalfHave) {
  EXPECT_EQ(MajorityIndex(VotersOf({1}), TenTimesId), Index(10));
  EXPECT_EQ(MajorityIndex(VotersOf({1, 2}), TenTimesId), Index(10));
  EXPECT_EQ(MajorityIndex(VotersOf({1, 2, 3}), TenTimesId), Index(20));
  EXPECT_EQ(MajorityIndex(VotersOf({1, 2, 3, 4}), TenTimesId), Index(20));
  EXPECT_EQ(MajorityIndex(VotersOf({1, 2, 3, 4, 5}), TenTimesId), Index(30));
}

TEST(MajorityTest, VoteIsOpenUntilItCannotChange) {
  const Voters four = VotersOf({1, 2, 3, 4});
  const MemberId a{1};
  const MemberId b{2};
  const MemberId c{3};
  EXPECT_EQ(MajorityVote(four, {{a, true}, {b, true}}), VoteResult::kPending);
  EXPECT_EQ(MajorityVote(four, {{a, true}, {b, true}, {c, true}}), VoteResult::kWon);
  EXPECT_EQ(MajorityVote(four, {{a, false}, {b, false}}), VoteResult::kLost);
  EXPECT_EQ(MajorityVote(four, {{MemberId(9), true}}), VoteResult::kPending);
}

TEST(JointQuorumTest, CommitNeedsBothMajorities) {
  const JointVoters joint{VotersOf({1, 2, 3}), VotersOf({3, 4, 5})};
  EXPECT_EQ(joint.CommittedIndex(TenTimesId), Index(20));
  EXPECT_EQ(joint.Vote({{MemberId(1), true}, {MemberId(2), true}}), VoteResult::kPending);
  EXPECT_EQ(joint.Vote({{MemberId(2), true}, {MemberId(3), true}, {MemberId(4), true}}),
            VoteResult::kWon);
  EXPECT_EQ(joint.Vote({{MemberId(4), false}, {MemberId(5), false}}), VoteResult::kLost);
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
