// Tests two helper classes of the watch hub in isolation. StreamCredit limits the unread bytes on a
// stream. CatchUpQueue decides which lagging watcher may read its missed events next.
#include <vector>

#include "gtest/gtest.h"

#include "store/watch/stream_credit.h"
#include "store/watch/watcher.h"

namespace mainstay::watch {
namespace {

TEST(StreamCreditTest, BlocksAtTheLimitAndUnblocksAtHalf) {
  StreamCredit credit;
  credit.OnPosted(99, 0, {});
  EXPECT_FALSE(credit.ApplyLimit(100));
  credit.OnPosted(1, 0, {});
  EXPECT_TRUE(credit.ApplyLimit(100));
  credit.OnDrained(49);
  EXPECT_FALSE(credit.ApplyLimit(100));
  EXPECT_TRUE(credit.blocked());
  credit.OnDrained(1);
  EXPECT_TRUE(credit.ApplyLimit(100));
  EXPECT_FALSE(credit.blocked());
}

TEST(StreamCreditTest, MessageCountsUntilItsLastByteIsDrained) {
  StreamCredit credit;
  credit.OnPosted(10, 3, MonoTime(1));
  credit.OnPosted(10, 4, MonoTime(2));
  EXPECT_EQ(credit.OnDrained(9), 0u);
  EXPECT_EQ(credit.oldest(), MonoTime(1));
  EXPECT_EQ(credit.OnDrained(2), 3u);
  EXPECT_EQ(credit.oldest(), MonoTime(2));
  EXPECT_EQ(credit.OnDrained(9), 4u);
  EXPECT_EQ(credit.oldest(), kNever);
}

TEST(CatchUpQueueTest, TakesTurnsAndFindsWatchersByCursor) {
  Watcher a, b, c;
  a.cursor = 30;
  b.cursor = 10;
  c.cursor = 20;
  CatchUpQueue queue;
  for (Watcher* watcher : {&a, &b, &c, &a}) {
    queue.SetQueued(*watcher, true);
  }
  EXPECT_EQ(queue.size(), 3u);
  EXPECT_EQ(&queue.TakeTurn(), &a) << "it has waited longest";
  EXPECT_EQ(&queue.TakeTurn(), &b) << "it is furthest behind";
  queue.SetQueued(a, false);
  EXPECT_FALSE(queue.contains(a));
  queue.SetQueued(a, true);
  EXPECT_EQ(&queue.TakeTurn(), &a) << "it has kept its place";
  for (Watcher* watcher : {&a, &b}) {
    queue.Remove(*watcher);
    queue.SetQueued(*watcher, true);
  }
  EXPECT_EQ(&queue.TakeTurn(), &b);
  EXPECT_EQ(&queue.TakeTurn(), &c);
  std::vector<Watcher*> found;
  queue.ForEachIn(20, 30, [&](Watcher& watcher) {
    found.push_back(&watcher);
    return true;
  });
  EXPECT_EQ(found, (std::vector<Watcher*>{&c, &a}));
}

}  // namespace
}  // namespace mainstay::watch
