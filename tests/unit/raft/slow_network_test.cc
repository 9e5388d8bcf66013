// Tests how reads, probes and elections cope with messages that are late or lost.
#include <gtest/gtest.h>

#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {

class SlowNetworkTest : public ::testing::Test, protected CoreHarness {
 protected:
  using enum MessageType;
  SlowNetworkTest() : CoreHarness(CoreSetup()) {}

  void Read(uint64_t token) {
    core().AllowReadOverlap();
    core().ReadIndex(token);
    Settle();
  }
  void Answer(const raft::Message& request) {
    raft::Message response =
        Reply(request.type == kHeartbeat ? kHeartbeatResp : kReadIndexResp, 2, Term(1));
    response.context = request.context;
    response.entries = request.entries;
    Step(response);
  }
  void BecomeCandidate() {
    core().Campaign();
    Step(Reply(kPreVoteResp, 2, Term(1)));
    messages.clear();
  }
};

TEST_F(SlowNetworkTest, AResponseConfirmsItsRoundAndEarlierOnesButNoLaterOne) {
  Lead();
  std::vector<raft::Message> heartbeats;
  for (uint64_t i = 1; i <= 3; ++i) {
    Step(Acknowledge(2, Term(1), i));
    Read(i);
    heartbeats.push_back(Sent(kHeartbeat).at(0));
    Propose("x");
  }
  Answer(heartbeats[1]);
  Answer(heartbeats[1]);
  Answer(heartbeats[0]);
  Answer({.type = kHeartbeat, .context = ReadRounds::ContextOf(core().reads().last_id() + 1)});
  ASSERT_EQ(reads.size(), 2u);
  EXPECT_EQ(reads[0].index, Index(1));
  EXPECT_EQ(reads[1].index, Index(2));
  Answer(heartbeats[2]);
  EXPECT_EQ(reads.at(2).index, Index(3));
}

TEST_F(SlowNetworkTest, ARelayedFollowerHasASmallWindow) {
  Lead();
  Step(Acknowledge(2, Term(1), 1));
  Step(Acknowledge(3, Term(1), 1));
  core().ReportRelayed(MemberId(3), true);
  for (int i = 0; i < 4; ++i) {
    Propose(std::string(1 << 20, 'x'));
  }
  const std::vector<PeerStatus> peers = core().GetStatus().peers;
  EXPECT_EQ(peers.at(1).inflight_count, 4u);
  EXPECT_EQ(peers.at(2).inflight_count, 2u);
}

TEST_F(SlowNetworkTest, ARetryHasANewIdAndLeavesTheFirstRequestValid) {
  Step(Append(2, 1, Id(0, 0), {1}, 0));
  Read(1);
  Tick(3);
  Read(2);
  const auto requests = Sent(kReadIndex);
  ASSERT_EQ(requests.size(), 3u);
  EXPECT_NE(requests[0].entries, requests[1].entries);
  Answer(requests[0]);
  EXPECT_EQ(reads.size(), 1u);
  Answer(requests[1]);
  EXPECT_EQ(reads.size(), 1u);
}

TEST_F(SlowNetworkTest, RoundsAreLimitedAndOneRequestAfterAReconnectCompletesThem) {
  Step(Append(2, 1, Id(0, 0), {1}, 0));
  for (uint64_t i = 0; i < 100; ++i) {
    Read(i);
  }
  EXPECT_EQ(Sent(kReadIndex).size(), ReadRounds::kRoundsMax);
  core().ReportConnected(MemberId(2));
  Settle();
  Answer(Sent(kReadIndex).at(0));
  EXPECT_EQ(reads.size(), ReadRounds::kRoundsMax);
  Answer(Sent(kReadIndex).at(0));
  EXPECT_EQ(reads.size(), 100u);
}

TEST_F(SlowNetworkTest, AProbesEntriesAreRepeatedOnlyIfTheFollowerLacksThem) {
  Lead();
  messages.clear();
  for (int i = 0; i < 3; ++i) {
    Tick();
    Step(Reply(kHeartbeatResp, 2, Term(1)));
    Step(Reply(kHeartbeatResp, 2, Term(1)));
    const auto appends = Sent(kApp);
    ASSERT_EQ(appends.size(), 1u);
    EXPECT_TRUE(appends[0].entries.empty());
    EXPECT_EQ(appends[0].index, Index(1));
  }
  raft::Message rejection = Acknowledge(2, Term(1), 1);
  rejection.reject = true;
  Step(rejection);
  EXPECT_EQ(Sent(kApp).at(0).entries.size(), 1u);
}

TEST_F(SlowNetworkTest, ResponsesDoNotPileUpBehindAHungDisk) {
  auto_persist = false;
  for (int i = 0; i < 10; ++i) {
    Step(Append(2, 1, Id(0, 0), {1}, 0));
  }
  PersistOne();
  EXPECT_EQ(Sent(kAppResp).size(), 1u);
}

TEST_F(SlowNetworkTest, UnansweredVoteRequestsAreRepeated) {
  BecomeCandidate();
  Step(Reply(kVoteResp, 2, Term(1), /*reject=*/true));
  Tick(3);
  const auto requests = Sent(kVote);
  ASSERT_EQ(requests.size(), 1u);
  EXPECT_EQ(requests[0].to, MemberId(3));
  EXPECT_EQ(requests[0].term, Term(1));
}

TEST_F(SlowNetworkTest, OnlyTheBetterCandidateRetriesASplitVoteEarly) {
  BecomeCandidate();
  Step(VoteRequest(2, 1, Id(1, 1)));
  Tick(3);
  EXPECT_EQ(core().role(), Role::kCandidate);
  Step(VoteRequest(3, 1, Id(0, 0)));
  Tick(3);
  EXPECT_EQ(core().role(), Role::kPreCandidate);
}

TEST_F(SlowNetworkTest, ADelayedMemberCampaignsInTheEnd) {
  core().SetCampaignDelay(30);
  Tick(39);
  EXPECT_EQ(core().role(), Role::kFollower);
  Tick(11);
  EXPECT_EQ(core().role(), Role::kPreCandidate);
}

TEST_F(SlowNetworkTest, ADeafLeaderTellsTheFollowerWithTheLongestLogToCampaign) {
  Lead();
  Step(Acknowledge(3, Term(1), 1));
  Tick(20);
  EXPECT_EQ(core().role(), Role::kFollower);
  EXPECT_EQ(Sent(kTimeoutNow).at(0).to, MemberId(3));
}

}  // namespace
}  // namespace mainstay::raft
