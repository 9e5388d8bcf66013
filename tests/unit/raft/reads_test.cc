// Tests the bookkeeping of ReadIndex rounds, and what becomes of a read in the Raft core when the
// leader changes or a message is malformed.
#include "raft/reads.h"

#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {

TEST(ReadRoundsTest, AForwardedReadCountsAgainstTheLimitUntilItsRoundEnds) {
  ReadRounds rounds(/*first_id=*/1);
  EXPECT_TRUE(rounds.AddRemote({MemberId(2), {}}, /*count_max=*/1));
  rounds.Add(7);
  rounds.Start(Index(1));
  EXPECT_FALSE(rounds.AddRemote({MemberId(3), {}}, /*count_max=*/1));
  EXPECT_EQ(rounds.pending(), 2u);
  rounds.Finish();
  EXPECT_EQ(rounds.pending(), 0u);
  EXPECT_TRUE(rounds.AddRemote({MemberId(3), {}}, /*count_max=*/1));
}

TEST(ReadRoundsTest, AbandoningDropsTheForwardedReads) {
  ReadRounds rounds(/*first_id=*/1);
  rounds.AddRemote({MemberId(2), {}}, /*count_max=*/1);
  EXPECT_TRUE(rounds.Abandon().empty());
  EXPECT_FALSE(rounds.waiting());
  EXPECT_EQ(rounds.pending(), 0u);
}

TEST(ReadRoundsTest, AnAcknowledgmentTellsWhetherItHasCounted) {
  ReadRounds rounds(/*first_id=*/5);
  rounds.Add(7);
  rounds.Start(Index(1));
  EXPECT_FALSE(rounds.Ack(MemberId(2), ReadRounds::ContextOf(4)));
  EXPECT_TRUE(rounds.Ack(MemberId(2), ReadRounds::ContextOf(5)));
}

TEST(ReadIndexTest, AQueuedReadUsesALeaderThatAppearsInTheSameBatch) {
  CoreHarness member({});
  member.core().ReadIndex(7);
  member.Step(CoreHarness::Reply(MessageType::kHeartbeat, 2, Term(1)));
  EXPECT_TRUE(member.reads.empty());
  EXPECT_EQ(member.Sent(MessageType::kReadIndex).size(), 1u);
}

TEST(ReadIndexTest, AReadOutlastsANewTermOfTheSameLeader) {
  CoreHarness member({});
  member.Step(CoreHarness::Reply(MessageType::kHeartbeat, 2, Term(1)));
  member.ReadIndex(7);
  member.Step(CoreHarness::Reply(MessageType::kHeartbeat, 2, Term(2)));
  EXPECT_TRUE(member.reads.empty());
  member.Step(CoreHarness::Reply(MessageType::kHeartbeat, 3, Term(3)));
  EXPECT_EQ(member.reads.at(0).outcome, ReadOutcome::kLeaderChanged);
}

TEST(ReadIndexTest, ARequestWithoutAnIdIsDropped) {
  CoreHarness leader({});
  leader.Lead();
  leader.Step(CoreHarness::Reply(MessageType::kReadIndex, 2, Term(0)));
  EXPECT_EQ(leader.core().GetStatus().reads_pending, 0u);
}

TEST(ReadIndexTest, AResponseWithoutAnIdIsDropped) {
  CoreHarness member({});
  member.Step(CoreHarness::Reply(MessageType::kHeartbeat, 2, Term(1)));
  member.ReadIndex(7);
  member.Step(CoreHarness::Reply(MessageType::kReadIndexResp, 2, Term(1)));
  EXPECT_TRUE(member.reads.empty());
}

}  // namespace
}  // namespace mainstay::raft
