// Tests the behavior of a cluster apart from log replication itself: elections, leadership
// transfer, requests to followers, loss of the quorum, and agreement on the cluster version.
#include "tests/unit/member/cluster_harness.h"

namespace mainstay::member {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

TEST_F(ClusterTest, FirstLeaderComesWithoutAnElectionTimeout) {
  StartCluster(3);
  EXPECT_TRUE(PassUntil(milliseconds(900), [&] { return Leader() != 0 && AllReady(); }));
}

TEST_F(ClusterTest, EveryMemberServesWritesAndLinearizableReads) {
  StartReadyCluster(3);
  for (int i = 1; i <= 3; ++i) {
    const std::string value = "by " + std::to_string(i);
    EXPECT_EQ(Put(i, "k", value).error, Error::kOk);
    for (int reader = 1; reader <= 3; ++reader) {
      const uint64_t read = Begin([&](Responder to) { At(reader).ReadBarrier(std::move(to)); });
      EXPECT_EQ(Await(read).error, Error::kOk);
      EXPECT_EQ(Get(reader, "k"), value);
    }
  }
}

TEST_F(ClusterTest, IsolatedMemberFailsWithNoLeaderButServesStaleReads) {
  StartReadyCluster(3);
  EXPECT_EQ(Put(1, "k", "v").error, Error::kOk);
  Pass(seconds(1));
  network_.Isolate(IdOf(1));
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return !At(1).has_leader(); }));
  const uint64_t write = StartPut(1, "k", "w");
  const uint64_t read = Begin([&](Responder to) { At(1).ReadBarrier(std::move(to)); });
  // The isolated member must fail the linearizable read after one election timeout.
  // The write waits until its deadline, as in etcd.
  Pass(seconds(1) + std::chrono::milliseconds(200));
  EXPECT_FALSE(HasReply(write));
  EXPECT_EQ(Await(read, seconds(0)).error, Error::kNoLeader);
  EXPECT_EQ(Await(write).error, Error::kContextDeadlineExceeded);
  EXPECT_EQ(Get(1, "k"), "v");
}

TEST_F(ClusterTest, IsolatedMemberDrainsItsClientsOncePerOutage) {
  StartReadyCluster(3);
  for (int times = 1; times <= 2; ++times) {
    network_.Isolate(IdOf(1));
    Pass(seconds(10));
    EXPECT_EQ(nodes_.at(1)->drain_count, times);
    network_.Heal();
    Pass(seconds(10));
    EXPECT_TRUE(At(1).GetHealth().serving);
  }
  EXPECT_EQ(nodes_.at(2)->drain_count, 0);
}

TEST_F(ClusterTest, RequestsThatWereLostWithALeaderSucceedWithTheNext) {
  StartReadyCluster(3);
  const int old = Leader();
  const int follower = Follower();
  const int64_t before = At(follower).View().revision();
  network_.Isolate(IdOf(old));
  const uint64_t forwarded = StartPut(follower, "a", "v");
  const uint64_t appended = StartPut(old, "b", "v");
  const uint64_t read = Begin([&](Responder to) { At(follower).ReadBarrier(std::move(to)); });
  EXPECT_EQ(Await(forwarded, seconds(3)).error, Error::kOk);
  EXPECT_EQ(Await(read, seconds(1)).error, Error::kOk);
  network_.Heal();
  EXPECT_EQ(Await(appended, seconds(3)).error, Error::kOk);
  Pass(seconds(10));
  EXPECT_EQ(At(follower).View().revision(), before + 2);
}

TEST_F(ClusterTest, MoveLeaderValidatesTheTransferee) {
  StartReadyCluster(3);
  const int old = Leader();
  const int next = Follower();
  const auto move = [&](int via, MemberId to) {
    return Await(Begin([&](Responder reply) { At(via).MoveLeader(to, std::move(reply)); })).error;
  };
  EXPECT_EQ(move(next, IdOf(next)), Error::kNotLeader);
  EXPECT_EQ(move(old, MemberId(12345)), Error::kBadLeaderTransferee);
  EXPECT_EQ(move(old, IdOf(old)), Error::kOk);
  EXPECT_EQ(Leader(), old);
  EXPECT_EQ(move(old, IdOf(next)), Error::kOk);
  Run();
  EXPECT_EQ(Leader(), next);
}

TEST_F(ClusterTest, FailedTransferTimesOutAndTheLeaderKeepsServing) {
  StartReadyCluster(3);
  const int leader = Leader();
  const int frozen = Follower();
  Freeze(frozen);
  const uint64_t move =
      Begin([&](Responder reply) { At(leader).MoveLeader(IdOf(frozen), std::move(reply)); });
  Run();
  const uint64_t write = StartPut(leader, "k", "v");
  Run();
  EXPECT_FALSE(HasReply(write));
  EXPECT_EQ(Await(move, seconds(2)).error, Error::kLeaderTransferTimeout);
  // The write that arrived during the failed transfer was held back and now succeeds.
  EXPECT_EQ(Await(write, seconds(1)).error, Error::kOk);
  EXPECT_EQ(Leader(), leader);
}

// All members receive writes during a leadership transfer. Each write must be applied exactly once.
TEST_F(ClusterTest, NoWriteIsLostWhenTheLeaderHandsOver) {
  StartReadyCluster(3);
  const int old = Leader();
  int handed_over = 0;
  std::vector<uint64_t> writes;
  const int64_t before = At(old).View().revision();
  At(old).HandOver([&](bool ok) { handed_over += ok ? 1 : -1; });
  for (int round = 0; round < 20; ++round) {
    for (int i = 1; i <= 3; ++i) {
      writes.push_back(StartPut(i, "k" + std::to_string(writes.size()), "v"));
    }
    network_.Step();
    for (auto& [i, node] : nodes_) {
      node->executor.RunRound();
    }
  }
  for (const uint64_t write : writes) {
    EXPECT_EQ(Await(write, seconds(1)).error, Error::kOk);
  }
  EXPECT_EQ(handed_over, 1);
  EXPECT_NE(Leader(), old);
  EXPECT_EQ(At(old).View().revision(), before + static_cast<int64_t>(writes.size()));
}

TEST_F(ClusterTest, HandOverSucceedsImmediatelyInASingleMemberCluster) {
  StartCluster(1);
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0; }));
  bool alone = false;
  At(1).HandOver([&](bool ok) { alone = ok; });
  EXPECT_TRUE(alone);
}

TEST_F(ClusterTest, MembersAgreeOnTheLowestVersionThatTheyKnow) {
  StartReadyCluster(3);
  Pass(seconds(1));
  for (int i = 1; i <= 3; ++i) {
    EXPECT_EQ(At(i).GetStatus().cluster_version, "3.7.0");
    EXPECT_EQ(At(i).GetStatus().storage_version, "3.7.0");
  }
}

TEST_F(ClusterTest, VersionWaitsForAMissingMemberAndRisesWhenItComes) {
  StartCluster(3);
  network_.Isolate(IdOf(3));
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0; }));
  Pass(seconds(2));
  EXPECT_EQ(At(1).GetStatus().cluster_version, "");
  Pass(seconds(20));
  EXPECT_EQ(At(1).GetStatus().cluster_version, "3.0.0");
  network_.Heal();
  Pass(seconds(10));
  for (int i = 1; i <= 3; ++i) {
    EXPECT_EQ(At(i).GetStatus().cluster_version, "3.7.0");
  }
}

TEST_F(ClusterTest, LeaderWithAHungDiskIsReplacedAndReportsTheStall) {
  StartReadyCluster(3);
  const int old = Leader();
  nodes_.at(old)->executor.Hang("wal");
  const uint64_t write = StartPut(old, "k", "v");
  ASSERT_TRUE(PassUntil(seconds(4), [&] { return Leader() != 0 && Leader() != old; }));
  Pass(2 * At(old).options().heartbeat);  // The stall counts from the first tick that sees it.
  EXPECT_TRUE(At(old).GetHealth().disk_stalled);
  EXPECT_FALSE(At(old).GetHealth().is_leader);
  nodes_.at(old)->executor.Hang("");
  EXPECT_EQ(Await(write).error, Error::kOk);
  Pass(seconds(2));
  EXPECT_FALSE(At(old).GetHealth().disk_stalled);
}

TEST_F(ClusterTest, LostPublishProposalsAreRepeatedSoon) {
  network_.LoseProposals(4);
  StartCluster(5);
  ASSERT_TRUE(PassUntil(std::chrono::seconds(5), [&] { return Leader() != 0; }));
  ASSERT_TRUE(PassUntil(std::chrono::milliseconds(300), [&] { return AllReady(); }));
  const int follower = Follower();
  Stop(follower);
  network_.LoseProposals(2);
  Open(follower);
  EXPECT_TRUE(PassUntil(std::chrono::seconds(1), [&] { return AllReady(); }));
}

}  // namespace
}  // namespace mainstay::member
