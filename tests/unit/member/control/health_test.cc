#include "member/control/health.h"

#include <gtest/gtest.h>

#include "tests/unit/member/control/rig.h"

namespace mainstay::member {
namespace {

using enum Condition;

TEST(JudgeHealth, RatesEachWaitByItsLength) {
  const struct {
    const char* what;
    Span Readings::* wait;
    Span length;
    Condition expected;
    bool hung = false;
  } rows[] = {
      {"a slow sync", &Readings::wal_idle, 900ms, kHealthy},
      {"a stalled WAL", &Readings::wal_idle, 1s, kSuspect},
      {"a lasting stall of the WAL", &Readings::wal_idle, 2500ms, kBlocked},
      {"a WAL that is not hung yet", &Readings::wal_idle, 20900ms, kBlocked},
      {"a hung WAL", &Readings::wal_idle, 21s, kBlocked, true},
      {"a stalled applier", &Readings::applier_idle, 2500ms, kBlocked},
      {"stalled reads", &Readings::watches_idle, 2500ms, kDegraded},
      {"an election", &Readings::leader_silence, 1400ms, kHealthy},
      {"a long election", &Readings::leader_silence, 1500ms, kSuspect},
      {"no leader", &Readings::leader_silence, 1h, kBlocked},
      {"heartbeats without entries", &Readings::commit_still, 1h, kBlocked},
      {"slow commits", &Readings::commit_age, 2400ms, kSuspect},
      {"a member that is far behind", &Readings::commit_lag, 2500ms, kDegraded},
      {"undelivered writes", &Readings::proposals_wait, 2500ms, kDegraded},
      {"unconfirmed reads", &Readings::reads_wait, 2500ms, kDegraded},
  };
  for (const auto& row : rows) {
    Readings readings = CalmLeader();
    readings.*row.wait = row.length;
    HealthHistory history;
    const HealthVerdict verdict = JudgeHealth(history, readings, false);
    EXPECT_EQ(verdict.condition, row.expected) << row.what;
    EXPECT_EQ(verdict.hung, row.hung) << row.what;
  }
}

class HealthHistoryTest : public ::testing::Test {
 protected:
  Condition After(Span span, bool all_links_lossy = false) {
    Condition condition = kHealthy;
    for (const Span end = r_.time + span; r_.time < end;) {
      r_.time += r_.heartbeat;
      condition = JudgeHealth(history_, r_, all_links_lossy).condition;
    }
    return condition;
  }
  Readings r_ = CalmLeader();
  HealthHistory history_;
};

TEST_F(HealthHistoryTest, InstallingASnapshotMayTakeAMinute) {
  r_.installing = true;
  r_.applier_idle = 1min;
  EXPECT_EQ(After(1s), kHealthy);
  r_.applier_idle += r_.lasting_stall;
  EXPECT_EQ(After(1s), kBlocked);
}

TEST_F(HealthHistoryTest, AShortDelayCountsOnLossyLinksAndAfterAStall) {
  r_.commit_still = 600ms;
  EXPECT_EQ(After(1s), kHealthy);
  EXPECT_EQ(After(1s, /*all_links_lossy=*/true), kSuspect);
  r_.commit_still = 1500ms;
  EXPECT_EQ(After(1s, /*all_links_lossy=*/true), kDegraded);
  r_.commit_still = 600ms;
  EXPECT_EQ(After(9900ms), kSuspect);
  EXPECT_EQ(After(100ms), kHealthy);
}

TEST_F(HealthHistoryTest, OnlyARecurringStallLeadsToProbation) {
  for (const Condition afterward : {kHealthy, kSuspect}) {
    r_.leader_silence = r_.lasting_stall;
    EXPECT_EQ(After(1s), kBlocked);
    r_.leader_silence = {};
    EXPECT_EQ(After(9900ms), afterward);
  }
  EXPECT_EQ(After(100ms), kHealthy);
}

TEST_F(HealthHistoryTest, OutagesThatEndWithAnElectionLeadToNoProbation) {
  for (int outage = 0; outage < 3; ++outage) {
    r_.leader_silence = r_.lasting_stall;
    EXPECT_EQ(After(1s), kBlocked);
    r_.leader_silence = {};
    r_.term = r_.term.Next();
    EXPECT_EQ(After(100ms), kHealthy);
  }
}

TEST_F(HealthHistoryTest, ARecurringStallOfTheDiskLeadsToProbationDespiteElections) {
  for (const Condition afterward : {kHealthy, kSuspect}) {
    r_.wal_idle = r_.lasting_stall;
    EXPECT_EQ(After(1s), kBlocked);
    r_.wal_idle = {};
    r_.term = r_.term.Next();
    EXPECT_EQ(After(1s), afterward);
  }
}

}  // namespace
}  // namespace mainstay::member
