// Tests how WriteWindow adapts to a modeled pipeline, and the order of FairQueue.
#include "member/admission/write_window.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <string>

#include "member/admission/fair_queue.h"

namespace mainstay::member {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

struct FloodResult {
  int writes = 0;
  std::chrono::nanoseconds slowest{0};
};

// Floods a pipeline that works on one write at a time for 10 µs, and then delays it by `delay`. Returns
// the result of the last 20 of 30 seconds.
FloodResult FloodPipeline(std::chrono::nanoseconds delay, bool quiet_client) {
  struct InFlight {
    uint64_t sequence;
    MonoTime started, done;
  };
  WriteWindow window(WriteWindow::kCostMax);
  std::deque<InFlight> writes;
  FloodResult result;
  for (MonoTime now{0}, busy_until{0}; now < std::chrono::seconds(30); writes.pop_front()) {
    while (window.HasSpace(now)) {
      busy_until = std::max(busy_until, now) + microseconds(10);
      writes.push_back({window.Start(100, /*express=*/false, now), now, busy_until + delay});
    }
    now = writes.front().done;
    if (quiet_client) {
      window.OnQuietClient(now);
    }
    window.OnCommitted(writes.front().sequence, Index(writes.front().sequence));
    window.OnApplied(Index(writes.front().sequence), now);
    if (now > std::chrono::seconds(10)) {
      result = {result.writes + 1, std::max(result.slowest, now - writes.front().started)};
    }
  }
  return result;
}

TEST(WriteWindowTest, KeepsThePipelineBusyAndItsQueueShort) {
  for (const milliseconds delay : {milliseconds(1), milliseconds(50)}) {
    const FloodResult result = FloodPipeline(delay, /*quiet_client=*/true);
    EXPECT_GT(result.writes, 1'900'000) << delay.count();
    EXPECT_LT(result.slowest, 1.5 * (2 * delay + milliseconds(5))) << delay.count();
  }
}

TEST(WriteWindowTest, AllowsALongerQueueIfNoQuietClientSuffers) {
  const FloodResult result = FloodPipeline(milliseconds(1), /*quiet_client=*/false);
  EXPECT_GT(result.slowest, milliseconds(16));
  EXPECT_LT(result.slowest, milliseconds(35));
}

TEST(WriteWindowTest, ASlowFirstWriteDoesNotLengthenTheQueue) {
  WriteWindow window(WriteWindow::kCostMax);
  MonoTime now{0};
  const auto fill_and_apply = [&](milliseconds latency) {
    while (window.HasSpace(now)) {
      window.OnCommitted(window.Start(100, /*express=*/false, now), Index(1));
    }
    window.OnApplied(Index(1), now += latency);
    return window.limit();
  };
  fill_and_apply(milliseconds(100));
  const int64_t limit = fill_and_apply(milliseconds(5));
  EXPECT_LT(fill_and_apply(milliseconds(60)), limit);
}

TEST(WriteWindowTest, OpensAgainIfTheHostBecomesSlowDuringABacklog) {
  WriteWindow window(WriteWindow::kCostMax);
  MonoTime now{0};
  window.OnCommitted(window.Start(100, /*express=*/false, now), Index(1));
  window.OnApplied(Index(1), now += milliseconds(2));
  // From now on, the latency varies widely and does not depend on the window.
  for (int round = 0; round < 100; ++round) {
    window.OnQuietClient(now);
    while (window.HasSpace(now)) {
      window.OnCommitted(window.Start(100, /*express=*/false, now), Index(1));
    }
    window.OnApplied(Index(1), now += milliseconds(20 + round % 4 * 20));
  }
  EXPECT_GT(window.limit(), 4 * WriteWindow::kCostMin);
}

TEST(QuietDetectorTest, ALowRateOfSmallWritesIsQuietEvenIfTheyOverlap) {
  const auto ever_quiet = [](size_t bytes, milliseconds gap, int burst) {
    QuietDetector detector;
    bool quiet = false;
    for (int i = 0; i < 10 * burst; ++i) {
      quiet |= detector.OnArrival(bytes, std::chrono::hours(1) + i / burst * gap);
    }
    return quiet;
  };
  EXPECT_TRUE(ever_quiet(500, milliseconds(20), 1));
  EXPECT_FALSE(ever_quiet(500, milliseconds(2), 1));
  EXPECT_FALSE(ever_quiet(500, milliseconds(300), 50));
  EXPECT_FALSE(ever_quiet(500'000, milliseconds(20), 1));
}

TEST(WriteWindowTest, LostWritesDoNotKeepTheWindowClosed) {
  WriteWindow window(0);
  const MonoTime start{0};
  window.Start(WriteWindow::kCostMin, /*express=*/false, start);
  const uint64_t later = window.Start(1, /*express=*/true, start);
  EXPECT_FALSE(window.HasSpace(start));
  window.OnCommitted(later, Index(5));
  window.OnApplied(Index(4), start);
  EXPECT_FALSE(window.HasSpace(start));
  window.OnApplied(Index(5), start);

  const uint64_t abandoned = window.Start(WriteWindow::kCostMin, /*express=*/false, start);
  window.Abandon(start + milliseconds(1));
  EXPECT_TRUE(window.HasSpace(start));
  window.OnCommitted(abandoned, Index(6));
  window.OnApplied(Index(6), start);
  EXPECT_EQ(window.finished(), abandoned);
}

TEST(FairQueueTest, FlowsGetEqualCostAndANewFlowGetsNoCreditForThePast) {
  FairQueue<char> queue;
  for (int i = 0; i < 6; ++i) {
    queue.Push(1, 10, 'a');
    queue.Push(2, 21, 'B');
  }
  EXPECT_EQ(queue.OldestOfBusiest(), 'B');
  std::string order;
  while (!queue.empty()) {
    order += queue.Pop();
    for (int i = 0; i < 3 && order.size() == 6; ++i) {
      queue.Push(3, 10, 'c');
    }
  }
  EXPECT_EQ(order, "aaBaaBacacBcBBB");
  EXPECT_EQ(queue.Backlog(2), 0U);
}

}  // namespace
}  // namespace mainstay::member
