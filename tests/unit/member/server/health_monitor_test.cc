#include "member/server/health_monitor.h"

#include <gtest/gtest.h>

#include <chrono>

#include "tests/unit/member/context_fixture.h"

namespace mainstay::member {
namespace {

struct LossyPeers : testing::SilentPeers {
  transport::PathStatus PathTo(MemberId) const override { return {.lossy = true}; }
};

// The member has no peers unless a test adds them.
class HealthMonitorTest : public ContextFixture<LossyPeers> {
 protected:
  Condition After(int ticks) {
    for (int i = 0; i < ticks; ++i) {
      clock_.Advance(options_.heartbeat);
      monitor_.Tick(progress_, clock_.Now());
    }
    return shared_.health.condition();
  }

  HealthMonitor monitor_{context_, "/wal"};
  ReplicationProgress progress_{.seen_leader = true, .hears_leader = true};
};

TEST_F(HealthMonitorTest, AStalledWalEscalatesButAPauseDoesNotCount) {
  shared_.wal_queue.Push({});
  EXPECT_EQ(After(5), Condition::kHealthy);
  clock_.Advance(std::chrono::minutes(1));
  EXPECT_EQ(After(4), Condition::kHealthy);
  EXPECT_EQ(After(1), Condition::kSuspect);
  EXPECT_EQ(monitor_.stall(), "has a stalled WAL: check the disk of /wal");
  EXPECT_TRUE(monitor_.serving());
  EXPECT_EQ(After(15), Condition::kBlocked);
  EXPECT_FALSE(monitor_.serving());
  After(184);
  EXPECT_FALSE(monitor_.hung());
  After(1);
  EXPECT_TRUE(monitor_.hung());
}

TEST_F(HealthMonitorTest, InstallingASnapshotIsNoStall) {
  shared_.apply_queue.Push({});
  shared_.health.installing = true;
  EXPECT_EQ(After(300), Condition::kHealthy);
  shared_.health.installing = false;
  EXPECT_EQ(After(25), Condition::kBlocked);
}

TEST_F(HealthMonitorTest, StalledReadsDoNotBlockWrites) {
  ASSERT_TRUE(monitor_.read_pool().TrySubmit([] {}));
  EXPECT_EQ(After(25), Condition::kDegraded);
  EXPECT_TRUE(shared_.health.Stalled(Stage::kWatches));
  pool_.Run();
  EXPECT_EQ(After(1), Condition::kHealthy);
}

TEST_F(HealthMonitorTest, HeartbeatsWithoutEntriesBlockButNeverAskForARestart) {
  progress_.leader_commit = Index(5);
  EXPECT_EQ(After(1000), Condition::kBlocked);
  EXPECT_FALSE(monitor_.hung());
  progress_.commit = Index(1);
  EXPECT_EQ(After(1), Condition::kDegraded) << "it moves, but is far behind";
  progress_.commit = Index(5);
  EXPECT_EQ(After(1), Condition::kHealthy);
}

TEST_F(HealthMonitorTest, WaitingRequestsAreAStallOnlyIfNoneCompletes) {
  progress_.proposals_wait = progress_.reads_wait = true;
  for (int i = 0; i < 5; ++i) {
    ++progress_.proposals_committed;
    ++progress_.reads_confirmed;
    EXPECT_EQ(After(10), Condition::kHealthy);
  }
  progress_.reads_wait = false;
  EXPECT_EQ(After(20), Condition::kDegraded);
}

TEST_F(HealthMonitorTest, SlowCommitsAreSuspectButLeaveTheMemberReady) {
  progress_.last = Index(100);
  for (int second = 1; second <= 30; ++second) {
    progress_.commit = progress_.commit.Next();
    EXPECT_EQ(After(10), second == 1 ? Condition::kHealthy : Condition::kSuspect);
  }
  progress_.commit = progress_.last;
  EXPECT_EQ(After(1), Condition::kHealthy);
  progress_.hears_leader = false;
  EXPECT_EQ(After(6), Condition::kSuspect) << "a relapse is noticed sooner";
}

TEST_F(HealthMonitorTest, AMemberWithLossyLinksGivesUpSooner) {
  membership::View view;
  view.members[MemberId(2)].id = MemberId(2);
  cluster_.Adopt(view);
  EXPECT_EQ(After(30), Condition::kHealthy);
  progress_.leader_commit = Index(5);
  EXPECT_EQ(After(6), Condition::kSuspect);
  EXPECT_EQ(After(9), Condition::kDegraded);
}

TEST_F(HealthMonitorTest, OnlyARecurringStallLeadsToProbation) {
  for (const Condition afterward : {Condition::kHealthy, Condition::kSuspect}) {
    progress_.hears_leader = false;
    EXPECT_EQ(After(25), Condition::kBlocked);
    progress_.hears_leader = true;
    EXPECT_EQ(After(99), afterward);
    EXPECT_TRUE(monitor_.serving());
  }
  EXPECT_EQ(After(1), Condition::kHealthy);
}

}  // namespace
}  // namespace mainstay::member
