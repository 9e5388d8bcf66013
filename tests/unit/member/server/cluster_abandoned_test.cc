// Tests that a member repeats or releases a request only while its client waits. Each test runs with
// a client that leaves, and with one that stays.
#include <atomic>

#include "tests/unit/member/cluster_harness.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

class AbandonedRequestTest : public ClusterTest, public ::testing::WithParamInterface<bool> {
 protected:
  void SetUp() override { StartReadyCluster(3); }
  bool leaves() const { return GetParam(); }
  Responder ToClient() { return {&sink_, next_call_++, &abandoned_}; }
  void StartOlderPut(int i) {
    Proposal proposal{.request = Buffer::Copy(PutBytes("k", "older")), .responder = ToClient()};
    At(i).Propose({&proposal, 1});
    Run();
    abandoned_ = leaves();
  }
  // Writes the key through member i, and checks whether the older put overwrites it afterward.
  void WriteNewerAndHeal(int i) {
    ASSERT_EQ(Put(i, "k", "newer").error, Error::kOk);
    network_.Heal();
    Pass(seconds(5));
    EXPECT_EQ(Get(i, "k"), leaves() ? "newer" : "older");
  }

  std::atomic<bool> abandoned_ = false;
};
INSTANTIATE_TEST_SUITE_P(ClientLeaves, AbandonedRequestTest, ::testing::Bool());

TEST_P(AbandonedRequestTest, WriteOfADeposedLeader) {
  const int leader = Leader();
  network_.Isolate(IdOf(leader));
  StartOlderPut(leader);
  WriteNewerAndHeal(Follower());
}

TEST_P(AbandonedRequestTest, WriteThatIsLostOnTheWayToTheLeader) {
  network_.LoseProposals(1);
  StartOlderPut(Follower());
  WriteNewerAndHeal(Leader());
}

TEST_P(AbandonedRequestTest, WriteThatWaitsForALeader) {
  network_.Isolate(IdOf(Follower()));
  Pass(seconds(3));
  StartOlderPut(Follower());
  WriteNewerAndHeal(Leader());
}

TEST_P(AbandonedRequestTest, WriteThatWaitsForItsTurn) {
  network_.Isolate(IdOf(Follower()));
  for (int i = 0; i < 4; ++i) {
    StartPut(Follower(), "fills the write window", std::string(1 << 20, 'v'));
  }
  StartOlderPut(Follower());
  WriteNewerAndHeal(Leader());
}

TEST_P(AbandonedRequestTest, MembershipChangeThatIsLostOnTheWayToTheLeader) {
  network_.LoseProposals(1);
  At(Follower())
      .ChangeMembers(
          {.kind = MemberChange::Kind::kUpdate, .id = IdOf(1), .peer_urls = {PeerUrl(9)}},
          ToClient());
  Run();
  abandoned_ = leaves();
  Pass(seconds(5));
  EXPECT_EQ(At(1).Members()->Find(IdOf(1))->peer_urls.at(0), PeerUrl(leaves() ? 1 : 9));
}

}  // namespace
}  // namespace mainstay::member
