// Tests when a member campaigns, whom it votes for, which responses it counts, and how a leader
// gives up. paper_test.cc tests the basic rules of an election.
#include <set>

#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {
namespace election {

using enum MessageType;
using Harness = CoreHarness;

constexpr int kTimeoutMin = 10;  // The default of CoreOptions::election_ticks.

// Returns the number of ticks until `member` starts a new campaign. One peer rejects a campaign in
// progress first, so that only a new campaign sends it another request.
int TicksUntilCampaign(Harness& member) {
  const uint64_t peer = member.core().GetStatus().id == MemberId(3) ? 1 : 3;
  if (const Role role = member.core().role(); role != Role::kFollower) {
    member.Step(Harness::Reply(role == Role::kCandidate ? kVoteResp : kPreVoteResp, peer,
                               member.core().term(), /*reject=*/true));
  }
  const auto asks_peer = [&](const Message& message) { return message.to == MemberId(peer); };
  member.messages.clear();
  int ticks = 0;
  for (; ticks < 100 && std::ranges::none_of(member.messages, asks_peer); ++ticks) {
    member.Tick();
  }
  return ticks;
}

// Lets `member` win a pre-vote.
void BecomeCandidate(Harness& member) {
  member.Campaign();
  member.Step(Harness::Reply(kPreVoteResp, 2, member.core().term().Next()));
  ASSERT_EQ(member.core().role(), Role::kCandidate);
}

void HearLeader(Harness& member) {
  member.Step(Harness::Reply(kHeartbeat, 2, Term(1)));
}

// Returns true if `member` grants member 3 a pre-vote for term 2.
bool GrantsPreVote(Harness& member) {
  member.Step(Harness::VoteRequest(3, 2, Id(1, 1), /*pre_vote=*/true));
  const std::vector<Message> responses = member.Sent(kPreVoteResp);
  return !responses.empty() && !responses[0].reject;
}

TEST(ElectionTimerTest, AFollowerOfALiveLeaderMayHaveAnyTimeoutOfTheRange) {
  std::set<int> timeouts;
  for (uint64_t seed = 0; seed < 60; ++seed) {
    Harness member({.options = {.election_ticks = 4, .seed = seed}});
    for (int i = 0; i < 10; ++i) {
      HearLeader(member);
    }
    timeouts.insert(TicksUntilCampaign(member));
  }
  EXPECT_EQ(timeouts, (std::set{4, 5, 6, 7}));
}

TEST(ElectionTimerTest, ALateWinnerHasAFullTimeoutToHearFromItsFollowers) {
  Harness member({.options = kNoPreVote});
  member.Campaign();
  member.Tick(kTimeoutMin - 1);
  member.Step(Harness::Reply(kVoteResp, 2, Term(1)));
  member.Tick(kTimeoutMin - 1);
  EXPECT_EQ(member.core().role(), Role::kLeader);
}

TEST(ElectionTimerTest, EachLeadershipBeginsANewHeartbeatInterval) {
  Harness member({.options = {.heartbeat_ticks = 3}});
  member.Lead();
  member.Tick(2);
  member.core().StepDown();
  member.Lead();
  member.Tick(2);
  EXPECT_TRUE(member.Sent(kHeartbeat).empty());
  member.Tick();
  EXPECT_EQ(member.Sent(kHeartbeat).size(), 2u);
}

TEST(ElectionTimerTest, AVoteRestartsTheTimerButItsRepetitionDoesNot) {
  Harness undisturbed({.term = 1});
  const int timeout = TicksUntilCampaign(undisturbed);
  Harness member({.term = 1});
  member.Tick(2);
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  member.Tick(5);
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  EXPECT_EQ(TicksUntilCampaign(member), timeout - 5);
}

TEST(ElectionTimerTest, TheCampaignDelayDoesNotApplyToAMemberThatCampaignsAlready) {
  Harness member({.term = 1});
  member.core().SetCampaignDelay(30);
  member.Campaign();
  EXPECT_LT(TicksUntilCampaign(member), 2 * kTimeoutMin);
}

TEST(ElectionTimerTest, ACampaignThatAnUnappliedChangeHasBlockedWaitsForTheNextTimeout) {
  Harness undisturbed({});
  HearLeader(undisturbed);
  const int timeout = TicksUntilCampaign(undisturbed);
  Harness member({});
  member.auto_apply = false;
  Message append = Harness::Append(2, 1, Id(0, 0), {1}, 1);
  append.entries[0].type = EntryType::kConfChange;
  member.Step(append);
  member.Tick(timeout);
  member.core().AppliedTo(Index(1));
  EXPECT_EQ(TicksUntilCampaign(member), timeout);
}

TEST(ElectionTimerTest, AfterAStartTheVotersCampaignEarlyInTheOrderOfTheirIds) {
  for (const auto& [id, ticks] : {std::pair{1u, 3}, {2u, 5}, {3u, 7}}) {
    Harness member({.id = id});
    member.core().ShortenElectionTimeout();
    EXPECT_EQ(TicksUntilCampaign(member), ticks);
  }
}

TEST(ElectionTimerTest, AStartHurriesNeitherAFollowerWithALeaderNorACampaign) {
  Harness follower({});
  HearLeader(follower);
  follower.core().ShortenElectionTimeout();
  EXPECT_GE(TicksUntilCampaign(follower), kTimeoutMin);
  Harness candidate({.term = 1});
  candidate.Campaign();
  candidate.core().ShortenElectionTimeout();
  EXPECT_GE(TicksUntilCampaign(candidate), kTimeoutMin);
}

TEST(ElectionTimerTest, OnlyAPreVoteAfterABrokenConnectionIsRetriedEarly) {
  const auto ticks_until_retry = [](bool pre_vote, bool disconnected) {
    Harness member({.options = {.pre_vote = pre_vote}});
    HearLeader(member);
    if (disconnected) {
      member.core().ReportDisconnected(MemberId(2));
    }
    member.Campaign();
    return TicksUntilCampaign(member);
  };
  // Each of the three voters has a turn of two ticks.
  EXPECT_EQ(ticks_until_retry(/*pre_vote=*/true, /*disconnected=*/true), 6);
  EXPECT_GE(ticks_until_retry(/*pre_vote=*/true, /*disconnected=*/false), kTimeoutMin);
  EXPECT_GE(ticks_until_retry(/*pre_vote=*/false, /*disconnected=*/true), kTimeoutMin);
}

TEST(SplitVoteTest, TheEarlyRetryIncludesTheCampaignDelay) {
  Harness member({});
  member.core().SetCampaignDelay(2);
  BecomeCandidate(member);
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  EXPECT_EQ(TicksUntilCampaign(member), 3 + 2);
}

TEST(SplitVoteTest, ThereIsNoEarlyRetryWithoutPreVotes) {
  Harness member({.options = kNoPreVote});
  member.Campaign();
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  EXPECT_GE(TicksUntilCampaign(member), kTimeoutMin);
}

TEST(SplitVoteTest, APreVoteForTheTermOfACandidateIsRejectedAndShowsNoSplit) {
  Harness member({});
  BecomeCandidate(member);
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0), /*pre_vote=*/true));
  EXPECT_TRUE(member.Sent(kPreVoteResp).at(0).reject);
  EXPECT_GE(TicksUntilCampaign(member), kTimeoutMin);
}

TEST(SplitVoteTest, AFollowerThatHasVotedLeavesTheElectionAlone) {
  Harness member({.term = 1, .vote = 3});
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  EXPECT_GE(TicksUntilCampaign(member), kTimeoutMin);
}

TEST(SplitVoteTest, RejectingAnOlderLogDoesNotCutTheOwnCampaignShort) {
  Harness member({.log = {1}, .term = 1});
  member.Campaign();
  member.Step(Harness::VoteRequest(2, 2, Id(0, 0), /*pre_vote=*/true));
  EXPECT_GE(TicksUntilCampaign(member), kTimeoutMin);
}

TEST(LeaderLeaseTest, ReturnsWhenADisconnectedLeaderIsHeardAgain) {
  for (const int silence : {0, kTimeoutMin - 1}) {
    Harness member({});
    HearLeader(member);
    member.Tick(silence);
    member.core().ReportDisconnected(MemberId(2));
    HearLeader(member);
    EXPECT_FALSE(GrantsPreVote(member)) << silence;
  }
}

TEST(LeaderLeaseTest, StaysExpiredOnAMemberThatCannotCampaign) {
  Harness member({});
  member.core().SetMayLead(false);
  HearLeader(member);
  member.Tick(kTimeoutMin);
  for (int i = 0; i < 2 * kTimeoutMin; ++i) {
    ASSERT_TRUE(GrantsPreVote(member)) << i;
    member.Tick();
  }
}

TEST(LeaderLeaseTest, ALeaderCannotBeDisconnectedFromItself) {
  Harness leader({});
  leader.Lead();
  leader.core().ReportDisconnected(MemberId(1));
  EXPECT_FALSE(GrantsPreVote(leader));
}

TEST(VoteRequestTest, IsRejectedInATermThatHasALeader) {
  Harness member({});
  HearLeader(member);
  member.Step(Harness::VoteRequest(3, 1, Id(0, 0)));
  EXPECT_TRUE(member.Sent(kVoteResp).at(0).reject);
}

TEST(VoteRequestTest, GetsNoResponseIfItsTermIsOver) {
  Harness member({.term = 2});
  member.Step(Harness::VoteRequest(3, 1, Id(0, 0)));
  EXPECT_TRUE(member.messages.empty());
}

TEST(VoteRequestTest, NamesTheDirectoryThatHoldsTheVotersPlace) {
  Harness member({.places = {{{MemberId(2), {22}}}}});
  member.Campaign();
  const std::vector<Message> requests = member.Sent(kPreVote);
  EXPECT_EQ(requests.at(0).to_directory, 22u);
  EXPECT_EQ(requests.at(1).to_directory, 0u);
}

TEST(VoteCountTest, ACandidateCountsNothingButVotes) {
  Harness member({});
  BecomeCandidate(member);
  member.Step(Harness::Reply(kAppResp, 2, Term(1)));
  member.Step(Harness::Reply(kPreVoteResp, 2, Term(1)));
  member.Step(Harness::Reply(kPreVoteResp, 2, Term(2)));
  EXPECT_EQ(member.core().role(), Role::kCandidate);
}

TEST(VoteCountTest, APreCandidateIgnoresTheGrantsOfAnEarlierCampaign) {
  Harness member({.term = 1});
  member.Campaign();
  member.Step(Harness::Reply(kPreVoteResp, 2, Term(1)));
  member.Step(Harness::Reply(kVoteResp, 2, Term(1)));
  EXPECT_EQ(member.core().role(), Role::kPreCandidate);
}

TEST(VoteCountTest, AMajorityOfRejectionsEndsAPreVote) {
  Harness member({.term = 1});
  member.Campaign();
  member.Step(Harness::Reply(kPreVoteResp, 2, Term(1), /*reject=*/true));
  member.Step(Harness::Reply(kPreVoteResp, 3, Term(1), /*reject=*/true));
  EXPECT_EQ(member.core().role(), Role::kFollower);
}

TEST(VoteCountTest, TheOwnVoteCountsOnlyInTheTermInWhichItWasCast) {
  Harness member({.voters = {1}});
  member.auto_persist = false;
  member.Campaign();
  member.Campaign();
  member.PersistOne();
  EXPECT_EQ(member.core().role(), Role::kCandidate);
  member.PersistOne();
  EXPECT_EQ(member.core().role(), Role::kLeader);
}

TEST(CampaignTest, DoesNothingOnALeader) {
  Harness leader({});
  leader.Lead();
  leader.Campaign();
  EXPECT_EQ(leader.core().role(), Role::kLeader);
}

TEST(CampaignTest, WaitsUntilTheWriteOfAReceivedSnapshotIsDurable) {
  Harness member({});
  member.auto_persist = false;
  HearLeader(member);  // The new term is the first write.
  member.core().Step(Harness::SnapshotUpTo(Id(1, 9), {MemberId(1), MemberId(2)}));
  for (int durable = 0; durable < 2; ++durable) {
    member.Campaign();
    ASSERT_EQ(member.core().role(), Role::kFollower) << durable;
    member.PersistOne();
  }
  member.Campaign();
  EXPECT_EQ(member.core().role(), Role::kPreCandidate);
}

TEST(AbdicationTest, OnlyAnotherVoterIsToldToCampaign) {
  for (const uint64_t successor : {1u, 2u, 4u, 5u}) {
    Harness leader({.learners = {4}});
    leader.Lead();
    leader.core().Abdicate(MemberId(successor));
    leader.Settle();
    EXPECT_EQ(leader.core().role(), Role::kFollower);
    EXPECT_EQ(leader.Sent(kTimeoutNow).size(), successor == 2 ? 1u : 0u) << successor;
  }
}

TEST(AbdicationTest, AFollowerKeepsItsLeader) {
  Harness member({});
  HearLeader(member);
  member.core().StepDown();
  member.core().Abdicate(MemberId(3));
  member.Settle();
  EXPECT_EQ(member.core().leader(), MemberId(2));
  EXPECT_TRUE(member.Sent(kTimeoutNow).empty());
}

}  // namespace election
}  // namespace
}  // namespace mainstay::raft
