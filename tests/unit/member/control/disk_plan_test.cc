#include "member/control/disk_plan.h"

#include <gtest/gtest.h>

#include "member/control/fill.h"
#include "tests/unit/member/control/rig.h"

namespace mainstay::member {
namespace {

constexpr int64_t kMB = 1'000'000;

// Returns the readings of a disk that holds the ballast, `live` MB of values, `garbage` MB of dead
// values, and has `free` MB left.
DiskReadings DiskWith(int64_t live, int64_t garbage, int64_t free) {
  const int64_t values = (live + garbage) * kMB;
  return {.unit = kMB,
          .max_request_bytes = kMB,
          .wal_segment_bytes = 64 * kMB,
          .garbage_bytes_min = 64 * kMB,
          .free = free * kMB,
          .wal_free = free * kMB,
          .files = {.values = values, .ballast = kBallastUnits * kMB},
          .capacity = values + (free + kBallastUnits) * kMB,
          .record_bytes = values,
          .version_bytes = live * kMB,
          .store_bytes = live * kMB};
}

TEST(PlanDisk, EscalatesAsTheDiskFills) {
  const struct {
    int64_t live, garbage, free;
    bool is_short, collects, exhausted, critical;
  } rows[] = {
      {100, 0, 10'000, false, false, false, false}, {100, 100, 10'000, false, false, false, false},
      {100, 0, 150, true, false, false, false},     {100, 100, 150, true, true, false, false},
      {100, 0, 80, true, false, true, false},       {100, 2, 3, true, true, true, true},
  };
  for (const auto& row : rows) {
    SCOPED_TRACE(testing::Message() << row.garbage << " MB of garbage, " << row.free << " MB free");
    DiskHistory history;
    const DiskPlan plan = PlanDisk(history, {}, DiskWith(row.live, row.garbage, row.free));
    EXPECT_EQ(plan.budget, row.free * kMB);
    EXPECT_EQ(plan.short_of_space(), row.is_short);
    EXPECT_EQ(plan.starts_collection, row.collects);
    EXPECT_EQ(plan.exhausted, row.exhausted);
    EXPECT_EQ(plan.disk_limit <= row.live * kMB, row.exhausted);
    EXPECT_EQ(plan.critical, row.critical);
  }
}

TEST(PlanDisk, TheLimitFollowsALossOfSpaceSlowlyAndSurvivesAFailedListing) {
  DiskHistory history;
  const DiskPlan roomy = PlanDisk(history, {}, DiskWith(100, 0, 1000));
  DiskReadings readings = DiskWith(100, 0, 50);
  DiskPlan plan = roomy;
  for (; readings.time <= 30s; readings.time += 1s) {
    EXPECT_EQ(plan.disk_limit, roomy.disk_limit);
    plan = PlanDisk(history, plan, readings);
    EXPECT_LT(plan.current_disk_limit, readings.store_bytes);
  }
  EXPECT_EQ(plan.disk_limit, plan.current_disk_limit);
  readings = DiskWith(100, 0, 40);
  readings.listed = false;
  const DiskPlan unlisted = PlanDisk(history, plan, readings);
  EXPECT_EQ(unlisted.disk_limit, plan.disk_limit);
  EXPECT_EQ(unlisted.budget, 40 * kMB);
}

TEST(PlanDisk, RefillsTheBallastOnlyWithSpaceToSpare) {
  for (const int64_t free : {32, 33}) {
    DiskHistory history;
    DiskReadings readings = DiskWith(100, 0, free);
    readings.files.ballast = 0;
    EXPECT_EQ(PlanDisk(history, {}, readings).refills_ballast, free == 33);
  }
}

TEST(PlanDisk, KeepsSpaceToDeleteKeysHoweverWellTheyHaveCompressed) {
  DiskHistory history;
  DiskReadings readings = DiskWith(5, 0, 200);
  readings.key_bytes = readings.index_key_bytes = 70 * kMB;
  EXPECT_TRUE(PlanDisk(history, {}, readings).exhausted);
}

TEST(PlanDisk, CompressionDoesNotRaiseTheLimit) {
  DiskHistory history;
  DiskReadings readings = DiskWith(100, 0, 200);
  const DiskPlan plain = PlanDisk(history, {}, readings);
  readings.files.values -= 90 * kMB;
  readings.free += 90 * kMB;
  EXPECT_EQ(PlanDisk(history, {}, readings).disk_limit, plain.disk_limit);
}

TEST(FillOf, TheScarcestResourceSetsTheLimit) {
  using enum Limiter;
  const struct {
    StoreSizes sizes;
    int64_t disk_limit, limit;
    Limiter limiter;
    bool history_matters;
  } rows[] = {
      {{.memory = 500}, kNoLimit, 10'000, kQuota, true},
      {{.memory = 500}, 5000, 5000, kDisk, true},
      {{.memory = 800}, 5000, 2500, kMemory, false},
      {{.memory = 1000, .history_memory = 100}, 5000, 2000, kMemory, true},
      {{.memory = 1000, .leftover_memory = 1000}, 5000, 2500, kMemory, false},
  };
  for (const auto& row : rows) {
    const Fill fill =
        FillOf(2000, row.sizes,
               {.quota_bytes = 10'000, .disk_limit = row.disk_limit, .index_budget = 1000});
    EXPECT_EQ(fill.limit, row.limit);
    EXPECT_EQ(fill.limiter, row.limiter) << row.limit;
    EXPECT_EQ(fill.HistoryMatters(1000), row.history_matters) << row.limit;
  }
}

TEST(FillOf, TheLeftoverOfACompactionTakesDiskSpaceButNoQuota) {
  const StoreSizes sizes{.history_bytes = 9050, .leftover_bytes = 9000};
  const Fill by_quota = FillOf(11'000, sizes, {.quota_bytes = 10'000});
  EXPECT_EQ(by_quota.bytes, 2000);
  EXPECT_EQ(by_quota.limit, 10'000);
  EXPECT_FALSE(by_quota.HistoryMatters(sizes.history_bytes));
  const Fill by_disk = FillOf(11'000, sizes, {.quota_bytes = 10'000, .disk_limit = 10'500});
  EXPECT_TRUE(by_disk.full());
  EXPECT_TRUE(by_disk.HistoryMatters(sizes.history_bytes));
}

TEST(JudgeDisks, OnlyTheRecentReportsOfAQuorumRefuseAPut) {
  Readings r = CalmLeader();
  r.peers[0].latest.report->space.put_cost_max = 10;
  r.peers[1].latest.report->space.put_cost_max = 20;
  EXPECT_EQ(JudgeDisks(r).quorum_put_cost_max, 20);
  r.peers[1].latest.recent = false;
  EXPECT_EQ(JudgeDisks(r).quorum_put_cost_max, 10);
  r.peers[0].latest = {.runs_etcd = true};
  EXPECT_EQ(JudgeDisks(r).quorum_put_cost_max, kNoLimit);
}

TEST(JudgeDisks, OneSmallMemberSetsNoLimitWhileALargeOneRestarts) {
  Readings r = CalmLeader();
  r.peers[0].latest.report->space = {.disk_limit = 10, .index_budget = 1};
  r.peers[1].latest.report->space = {.disk_limit = 20, .index_budget = 2};
  EXPECT_EQ(JudgeDisks(r).quorum_disk_limit, 20);
  EXPECT_EQ(JudgeDisks(r).quorum_index_budget, 2);
  r.peers[1].latest.recent = false;
  EXPECT_GE(JudgeDisks(r).quorum_disk_limit, 20);
  EXPECT_GE(JudgeDisks(r).quorum_index_budget, 2);
}

TEST(JudgeDisks, ALeaderAwaitsAFollowerForTenMinutes) {
  Readings r = CalmLeader();
  r.peers[0].match = Index(5);
  for (const Span wait : {600s, 599s}) {
    r.peers[0].match_still = wait;
    EXPECT_EQ(JudgeDisks(r).awaited_index, wait == 600s ? r.commit : Index(5));
  }
  r.peers[0].needs_snapshot = true;
  EXPECT_EQ(JudgeDisks(r).awaited_index, r.commit);
  r.led_for = 0s;
  EXPECT_EQ(JudgeDisks(r).awaited_index, Index(UINT64_MAX));
}

TEST(JudgeDisks, WaitsThreeElectionTimeoutsForSpaceAndForFollowers) {
  Readings r = CalmLeader();
  r.disk_short = true;
  r.peers[0].match = Index(5);
  for (const Span wait : {2900ms, 3000ms}) {
    r.rejecting_for = r.peers[0].match_still = wait;
    EXPECT_EQ(JudgeDisks(r).full, wait == 3s);
    EXPECT_EQ(JudgeDisks(r).followers_index, wait == 3s ? r.commit : Index(5));
  }
}

}  // namespace
}  // namespace mainstay::member
