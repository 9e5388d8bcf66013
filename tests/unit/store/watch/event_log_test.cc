// Tests EventLog, which keeps recent watch events in memory. A read must return consecutive
// revisions or report that they were evicted. The EventLog must stay within its size limit.
#include "store/watch/event_log.h"

#include <gtest/gtest.h>

#include "tests/unit/store/watch/harness.h"

namespace mainstay::watch {
namespace {

std::vector<mvcc::EventBatch> Batches(FakeStore* store, int count, size_t value_bytes = 10) {
  std::vector<mvcc::EventBatch> out;
  for (int i = 0; i < count; ++i) {
    out.push_back(*store->Write({{"k", std::string(value_bytes, 'v')}}));
  }
  return out;
}

TEST(EventLogTest, ReadsFromAnyRevisionThatItHolds) {
  FakeStore store;
  EventLog log(1 << 20, 1);
  log.Append(Batches(&store, 10), 11, {});
  EXPECT_EQ(log.revision(), 11);
  BatchList out;
  int64_t base = 0;
  ASSERT_TRUE(log.ReadAfter(1, 100, SIZE_MAX, &out, &base));
  EXPECT_EQ(out.size(), 10U);
  ASSERT_TRUE(log.ReadAfter(5, 3, SIZE_MAX, &out, &base));
  ASSERT_EQ(out.size(), 3U);
  EXPECT_EQ(out[0]->revision(), 6);
  ASSERT_TRUE(log.ReadAfter(5, 100, 1, &out, &base));
  EXPECT_EQ(out.size(), 1U) << "at least one";
  ASSERT_TRUE(log.ReadAfter(11, 100, 1, &out, &base));
  EXPECT_TRUE(out.empty());
}

TEST(EventLogTest, EvictsTheOldestAndReportsTheGap) {
  FakeStore store;
  EventLog log(5000, 1);
  log.Append(Batches(&store, 100, 1000), 101, {});
  BatchList out;
  int64_t base = 0;
  EXPECT_FALSE(log.ReadAfter(1, 100, SIZE_MAX, &out, &base));
  EXPECT_GT(base, 90);
  EXPECT_TRUE(log.ReadAfter(base, 100, SIZE_MAX, &out, &base));
  EXPECT_EQ(out.back()->revision(), 101);
  log.Reset(500);
  EXPECT_FALSE(log.ReadAfter(101, 100, SIZE_MAX, &out, &base));
  EXPECT_EQ(base, 500);
}

TEST(EventLogDeathTest, AppendWithAGapAborts) {
  FakeStore store;
  EventLog log(5000, 7);
  EXPECT_DEATH(log.Append(Batches(&store, 1), 2, {}), "revision");
}

TEST(EventLogTest, OldEventsMayUseOnlyAnEighthOfTheLimit) {
  FakeStore store;
  EventLog log(160'000, 1);
  BatchList read;
  int64_t base = 0;
  log.Append(Batches(&store, 40, 1000), 41, {});
  log.Append(Batches(&store, 1, 1000), 42, std::chrono::milliseconds(500));
  EXPECT_TRUE(log.ReadAfter(1, 100, 1 << 20, &read, &base));
  log.Append(Batches(&store, 1, 1000), 43, std::chrono::milliseconds(501));
  EXPECT_FALSE(log.ReadAfter(33, 100, 1 << 20, &read, &base));
  EXPECT_TRUE(log.ReadAfter(40, 100, 1 << 20, &read, &base));
}

}  // namespace
}  // namespace mainstay::watch
