// Tests that the summary of the WAL syncs follows the disk's recent speed.
#include "member/datadir/recent_syncs.h"

#include <gtest/gtest.h>

namespace mainstay::member {
namespace {

class RecentSyncsTest : public ::testing::Test {
 protected:
  // Records `count` consecutive syncs.
  void Sync(int count, int milliseconds) {
    for (int i = 0; i < count; ++i) {
      const MonoTime began = now_;
      now_ += std::chrono::milliseconds(milliseconds);
      syncs_.Record(began, now_);
    }
  }
  RecentSyncs syncs_;
  MonoTime now_ = std::chrono::hours(1);
};

TEST_F(RecentSyncsTest, FollowsADiskThatBecomesSlowAndRecovers) {
  Sync(300'000, 1);
  EXPECT_DOUBLE_EQ(syncs_.Summarize().p99_seconds, 0.001);
  Sync(601, 100);
  EXPECT_DOUBLE_EQ(syncs_.Summarize().median_seconds, 0.1);
  EXPECT_LE(now_ - syncs_.Summarize().since, std::chrono::seconds(61));
  Sync(30'001, 2);
  EXPECT_DOUBLE_EQ(syncs_.Summarize().slowest_seconds, 0.002);
}

TEST_F(RecentSyncsTest, OneOutlierDoesNotDecideThePercentile) {
  EXPECT_EQ(syncs_.Summarize().p99_seconds, 0);
  Sync(19, 3);
  Sync(1, 400);
  EXPECT_NEAR(syncs_.Summarize().p99_seconds, 0.003, 0.003 * 0.091);
  Sync(1, 400);
  EXPECT_DOUBLE_EQ(syncs_.Summarize().p99_seconds, 0.4);
}

TEST_F(RecentSyncsTest, AnIdleMemberKeepsEnoughSyncsForAVerdict) {
  for (int i = 0; i < 25; ++i) {
    Sync(1, 1);
    now_ += std::chrono::hours(1);
  }
  EXPECT_EQ(syncs_.Summarize().count, 25u);
}

}  // namespace
}  // namespace mainstay::member
