// Tests that a lease can be renewed and inspected through any member, and that it survives when the
// leader is frozen, isolated or stopped.
#include "tests/unit/member/cluster_harness.h"

namespace mainstay::member {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class ClusterLeasesTest : public ClusterTest {
 protected:
  void SetUp() override { StartReadyCluster(3); }
  int64_t Renew(int i, int64_t id) {
    const Reply reply = Await(StartRenew(i, id));
    EXPECT_EQ(reply.error, Error::kOk);
    return std::get<LeaseRenewResult>(reply.body).ttl_s;
  }
  LeaseTimeToLiveResult TimeToLive(int i, int64_t id) {
    const Reply reply =
        Await(Begin([&](Responder to) { At(i).LeaseTimeToLive(LeaseId(id), std::move(to)); }));
    EXPECT_EQ(reply.error, Error::kOk);
    return std::get<LeaseTimeToLiveResult>(reply.body);
  }
};

TEST_F(ClusterLeasesTest, EveryMemberServesLeaseRequests) {
  ASSERT_EQ(Grant(1, 60, 7).error, Error::kOk);
  ASSERT_EQ(Put(2, "a", "", 7).error, Error::kOk);
  ASSERT_EQ(Put(2, "b", "", 7).error, Error::kOk);
  Pass(seconds(10));
  for (int i = 1; i <= 3; ++i) {
    const LeaseTimeToLiveResult left = TimeToLive(i, 7);
    EXPECT_GE(left.ttl_s, 49);
    EXPECT_LE(left.ttl_s, 51);
    EXPECT_EQ(left.granted_ttl_s, 60);
    EXPECT_EQ(At(i).store().KeysOfLease(LeaseId(7)), (std::vector<std::string>{"a", "b"}));
    EXPECT_EQ(TimeToLive(i, 8).ttl_s, -1);
    EXPECT_EQ(Renew(i, 8), 0);
  }
  for (int i = 1; i <= 3; ++i) {
    Pass(seconds(40));
    EXPECT_EQ(Renew(i, 7), 60);
  }
  Pass(seconds(62));
  EXPECT_EQ(Get(1, "a"), "<none>");
}

// A follower forwards a lease keep-alive to a leader that has stopped responding. The follower must
// send the keep-alive again to the new leader, so that the lease survives. etcd 3.7.1 loses the
// lease in this situation.
TEST_F(ClusterLeasesTest, ShortLeaseOutlivesAStoppedLeader) {
  ASSERT_EQ(Grant(1, 4, 7).error, Error::kOk);
  ASSERT_EQ(Put(1, "k", "v", 7).error, Error::kOk);
  const int old = Leader();
  const int through = Follower();
  Freeze(old);
  // Like a real client, renew the lease after each third of its TTL.
  for (int i = 0; i < 5; ++i) {
    const uint64_t renewal = StartRenew(through, 7);
    const Reply reply = Await(renewal, seconds(4));
    EXPECT_EQ(reply.error, Error::kOk);
    EXPECT_EQ(std::get<LeaseRenewResult>(reply.body).ttl_s, 4);
    Pass(milliseconds(1333));
  }
  EXPECT_EQ(Get(through, "k"), "v");
  Thaw(old);
  Pass(seconds(2));
  EXPECT_EQ(Get(old, "k"), "v");
}

TEST_F(ClusterLeasesTest, StalledLeaderRevokesNothingWhenItWakes) {
  constexpr int kLeases = 100;
  for (int id = 1; id <= kLeases; ++id) {
    ASSERT_EQ(Grant(1, 5, id).error, Error::kOk);
    ASSERT_EQ(Put(1, "k" + std::to_string(id), "v", id).error, Error::kOk);
  }
  const int old = Leader();
  const int through = Follower();
  Freeze(old);
  for (int round = 0; round < 12; ++round) {
    std::vector<uint64_t> renewals;
    for (int id = 1; id <= kLeases; ++id) {
      renewals.push_back(StartRenew(through, id));
    }
    for (const uint64_t renewal : renewals) {
      EXPECT_EQ(std::get<LeaseRenewResult>(Await(renewal, seconds(5)).body).ttl_s, 5);
    }
    Pass(milliseconds(1666));
  }
  Thaw(old);
  // The old leader has just resumed and does not know yet that it was replaced. It must still
  // respond correctly to lease requests.
  const Reply late = Await(StartRenew(old, 1));
  EXPECT_EQ(late.error, Error::kOk);
  EXPECT_EQ(std::get<LeaseRenewResult>(late.body).ttl_s, 5);
  const LeaseTimeToLiveResult left = TimeToLive(old, 2);
  EXPECT_GE(left.ttl_s, 2);
  EXPECT_LE(left.ttl_s, 5);
  Pass(seconds(1));
  for (int i = 1; i <= 3; ++i) {
    EXPECT_EQ(At(i).lessor().Leases().size(), static_cast<size_t>(kLeases));
  }
}

// When the leader's connections close, the followers elect a new leader at once. The old leader
// does not notice for up to two election timeouts, and keeps accepting lease renewals. The new
// leader never sees those renewals, but must not expire the lease before the renewed TTL has run
// out.
TEST_F(ClusterLeasesTest, RenewalsByADeposedLeaderAreHonored) {
  constexpr milliseconds kStep(50);
  for (int phase = 0; phase < 10; ++phase) {
    const int64_t id = 100 + phase;
    ASSERT_EQ(Grant(1, 2, id).error, Error::kOk);
    Pass(kStep * phase * 2);
    const int old = Leader();
    network_.HangUp(IdOf(old));
    MonoTime renewed{0};
    bool leads = true;
    while (leads) {
      const uint64_t renewal = StartRenew(old, id);
      leads = HasReply(renewal) && At(old).GetHealth().is_leader;
      if (leads) {
        ASSERT_EQ(std::get<LeaseRenewResult>(Await(renewal).body).ttl_s, 2);
        renewed = clock_.Now();
        Pass(kStep);
      }
    }
    const int next = Leader();
    ASSERT_NE(next, 0);
    while (clock_.Now() < renewed + seconds(2) - kStep) {
      ASSERT_EQ(At(next).lessor().Leases().size(), 1u) << "phase " << phase;
      Pass(kStep);
    }
    network_.Heal();
    ASSERT_TRUE(PassUntil(seconds(10), [&] {
      return At(next).lessor().Leases().empty() && Leader() != 0 && AllReady();
    }));
  }
}

// The followers can commit a lease grant, and confirm it to the client, before the leader has
// synced the grant to its own disk. A renewal can then reach a leader that has not applied the
// grant yet. The leader must delay its response instead of reporting that the lease does not exist.
TEST_F(ClusterLeasesTest, LeaderWithASlowDiskDoesNotDenyANewLease) {
  const int leader = Leader();
  const int through = Follower();
  nodes_.at(leader)->executor.Hang("wal");
  ASSERT_EQ(Grant(through, 60, 7).error, Error::kOk);
  const uint64_t renewal = StartRenew(through, 7);
  const uint64_t own = StartRenew(leader, 7);
  Pass(milliseconds(300));
  EXPECT_FALSE(HasReply(renewal));
  EXPECT_FALSE(HasReply(own));
  nodes_.at(leader)->executor.Hang("");
  EXPECT_EQ(std::get<LeaseRenewResult>(Await(renewal, seconds(1)).body).ttl_s, 60);
  EXPECT_EQ(std::get<LeaseRenewResult>(Await(own, seconds(1)).body).ttl_s, 60);
}

TEST_F(ClusterLeasesTest, HandoversAfterStallsStopALeasesClockButDoNotRestartIt) {
  ASSERT_EQ(Grant(1, 60, 7).error, Error::kOk);
  for (int stalls = 1; stalls <= 3; ++stalls) {
    Pass(seconds(8));
    const int stalled = Leader();
    nodes_.at(stalled)->executor.Hang("wal");
    StartPut(stalled, "k", "v");
    Pass(milliseconds(1300));
    nodes_.at(stalled)->executor.Hang("");
    Pass(milliseconds(700));
    ASSERT_NE(Leader(), stalled);
    EXPECT_NEAR(static_cast<double>(TimeToLive(stalled, 7).ttl_s), 60 - 8 * stalls, 1.5);
  }
}

TEST_F(ClusterLeasesTest, RenewalWithoutALeaderFailsWithNoLeader) {
  ASSERT_EQ(Grant(1, 60, 7).error, Error::kOk);
  network_.Isolate(IdOf(1));
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return !At(1).has_leader(); }));
  const uint64_t renewal = StartRenew(1, 7);
  Pass(seconds(6));
  EXPECT_FALSE(HasReply(renewal));
  EXPECT_EQ(Await(renewal, seconds(2)).error, Error::kNoLeader);
}

TEST_F(ClusterLeasesTest, RenewalClearsTheCheckpointForTheNextLeader) {
  ASSERT_EQ(Grant(1, 3600, 7).error, Error::kOk);
  etcdserverpb::LeaseCheckpointRequest request;
  request.add_checkpoints()->set_id(7);
  request.mutable_checkpoints(0)->set_remaining_ttl(300);
  ASSERT_EQ(Await(Propose(1, RequestKind::kLeaseCheckpoint, request.SerializeAsString())).error,
            Error::kOk);
  EXPECT_EQ(Renew(Follower(), 7), 3600);
  Stop(Leader());
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0; }));
  EXPECT_EQ(TimeToLive(Leader(), 7).ttl_s, 3600) << "the TTL must equal the granted TTL";
}

TEST_F(ClusterLeasesTest, LongLeasesKeepTheirDeadlinesWhenLeadersFail) {
  for (int id = 1; id <= 4; ++id) {
    ASSERT_EQ(Grant(1, 3600, id).error, Error::kOk);
    Pass(seconds(100));
  }
  for (const int renewed : {3, 4}) {
    EXPECT_EQ(Renew(Follower(), renewed), 3600);
    const int old = Leader();
    Stop(old);
    ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0; }));
    EXPECT_EQ(TimeToLive(Leader(), renewed).ttl_s, 3600);
    Open(old);
    Pass(seconds(5));
    const int64_t left = TimeToLive(Leader(), 1).ttl_s;
    EXPECT_GE(left, 3180);
    EXPECT_LE(left, 3260);
    EXPECT_LE(std::abs(TimeToLive(Leader(), 2).ttl_s - left - 100), 2);
  }
}

TEST_F(ClusterLeasesTest, AWriteDoesNotWaitForAllExpiredLeases) {
  const int leader = Leader();
  for (int id = 1; id <= 5; ++id) {
    ASSERT_EQ(Grant(leader, 10, id).error, Error::kOk);
    for (int key = 0; key < 1000; ++key) {
      StartPut(leader, std::to_string(1000 * id + key), "", id);
    }
  }
  Pass(milliseconds(9900));
  const int64_t before = At(leader).View().revision();
  nodes_[leader]->executor.Hang("apply");
  Pass(milliseconds(700));
  EXPECT_EQ(Put(Follower(), "election", "").revision, before + 2);
  nodes_[leader]->executor.Hang("");
  Pass(milliseconds(100));
  EXPECT_EQ(At(leader).lessor().size(), 0U);
}

TEST_F(ClusterLeasesTest, ALeaderThatHasNotAppliedARevocationDoesNotRenewTheLease) {
  const int leader = Leader();
  ASSERT_EQ(Grant(leader, 60, 7).error, Error::kOk);
  ASSERT_EQ(Grant(leader, 60, 8).error, Error::kOk);
  Pass(seconds(1));
  nodes_[leader]->executor.Hang("apply");
  ASSERT_EQ(Await(Propose(Follower(), RequestKind::kLeaseRevoke, RevokeBytes(7))).error,
            Error::kOk);
  const uint64_t revoked = StartRenew(leader, 7);
  EXPECT_TRUE(HasReply(StartRenew(leader, 8))) << "other leases do not wait for the applier";
  nodes_[leader]->executor.Hang("");
  EXPECT_EQ(std::get<LeaseRenewResult>(Await(revoked).body).ttl_s, 0);
}

TEST_F(ClusterLeasesTest, ALeaseDoesNotEndEarlyIfTheOldLeaderHadALongerElectionTimeout) {
  const int other = Leader(), patient = Follower();
  Stop(patient);
  nodes_[patient]->options.election_timeout = seconds(5);
  Open(patient);
  ASSERT_TRUE(PassUntil(seconds(10), [&] { return AllReady(); }));
  ASSERT_EQ(
      Await(Begin([&](Responder to) { At(other).MoveLeader(IdOf(patient), std::move(to)); })).error,
      Error::kOk);
  ASSERT_EQ(Grant(patient, 8, 7).error, Error::kOk);
  ASSERT_EQ(Put(patient, "k", "v", 7).error, Error::kOk);
  network_.Isolate(IdOf(patient));
  MonoTime promised = clock_.Now() + seconds(8);
  for (; Get(other, "k") == "v"; Pass(milliseconds(100))) {
    ASSERT_LT(clock_.Now(), promised + seconds(30));
    if (const uint64_t call = StartRenew(patient, 7);
        HasReply(call) && Await(call).error == Error::kOk) {
      promised = clock_.Now() + seconds(8);
    }
  }
  EXPECT_GE(clock_.Now(), promised);
}

}  // namespace
}  // namespace mainstay::member
