// Tests the event loop, which has a primary thread and a standby thread. While the primary thread
// is blocked in a task, the standby thread must keep processing events. The file also tests when
// the threads hand the loop over, and when they spin before they sleep.
#include "net/io/loop.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <latch>
#include <memory>
#include <thread>

#include "absl/functional/any_invocable.h"

#include "base/env/clock.h"
#include "base/env/inline_policy.h"
#include "base/env/inline_runner.h"

namespace mainstay::net {
namespace {

TEST(HandoffBudgetTest, BacksOffExponentiallyWhileHandoffsAreDisturbed) {
  HandoffBudget budget;
  int attempts_before = 0;
  for (int round = 0; round < 20; ++round) {
    while (budget.Allows()) {
      budget.Record(/*disturbed=*/true);
    }
    int attempts = 1;
    while (!budget.Allows()) {
      ++attempts;
    }
    EXPECT_GE(attempts, std::min(2 * attempts_before, HandoffBudget::kAttemptsMax));
    attempts_before = attempts;
  }
  for (int i = 0; i < HandoffBudget::kMax; ++i) {
    budget.Record(/*disturbed=*/false);
  }
  while (budget.Allows()) {
    budget.Record(/*disturbed=*/true);
  }
  int attempts = 1;
  while (!budget.Allows()) {
    ++attempts;
  }
  EXPECT_EQ(attempts, HandoffBudget::kAttemptsMin) << "undisturbed handoffs reset the backoff";
}

TEST(HandoffBudgetTest, ToleratesOccasionalDisturbances) {
  HandoffBudget budget;
  for (int i = 0; i < 10000; ++i) {
    ASSERT_TRUE(budget.Allows()) << i;
    budget.Record(/*disturbed=*/i % 4 == 0);
  }
}

TEST(AdaptiveSpinTest, SpinsAfterSeveralShortWaits) {
  AdaptiveSpin spin;
  for (int i = 0; i < AdaptiveSpin::kHitsMin; ++i) {
    EXPECT_FALSE(spin.ShouldSpin()) << i;
    spin.Record(AdaptiveSpin::kSpinMax / 2);
  }
  EXPECT_TRUE(spin.ShouldSpin());
  spin.Record(AdaptiveSpin::kSpinMax);
  EXPECT_FALSE(spin.ShouldSpin()) << "one long wait stops the spinning";
}

TEST(LoopTest, ShortWorkRunsInlineInsideAnInlineRunner) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  std::atomic<std::thread::id> ran_on;
  const auto post = [&] {
    std::latch done(1);
    {
      const InlineRunner inline_runner;
      loop.PostShort([&] {
        ran_on.store(std::this_thread::get_id());
        done.count_down();
      });
      EXPECT_NE(ran_on.load(), std::this_thread::get_id()) << "not here before the scope ends";
    }
    done.wait();
  };
  // Repeat until the work has run inline on this thread. A single attempt is not enough, because
  // the event loop's thread runs the work itself if it happens to be awake.
  do {
    post();
  } while (ran_on.load() != std::this_thread::get_id());
  std::latch done(1);
  loop.PostShort([&] {
    ran_on.store(std::this_thread::get_id());
    done.count_down();
  });
  done.wait();
  EXPECT_NE(ran_on.load(), std::this_thread::get_id())
      << "without an InlineRunner, the work runs on the event loop's thread";
}

// A task that simulates a blocking disk write. It blocks until the test counts down `released`.
struct BlockingTask : InlineTask {
  void RunInline() override {
    started.count_down();
    released.wait();
    finished.count_down();
  }
  void RunOnOwnThread() override { FAIL(); }
  std::latch started{1}, released{1}, finished{1};
};

void RunOn(Loop& loop, absl::AnyInvocable<void()> work) {
  std::latch done(1);
  loop.Post([&] {
    work();
    done.count_down();
  });
  done.wait();
}

// Makes the primary thread of `loop` block in a BlockingTask, and returns that task.
std::shared_ptr<BlockingTask> BlockPrimaryThread(Loop& loop) {
  const auto task = std::make_shared<BlockingTask>();
  for (bool taken = false; !taken;) {
    RunOn(loop, [&] { taken = InlineRunner::Offer(task, Cost::kMayBlock); });
  }
  task->started.wait();
  return task;
}

TEST(LoopTest, StandbyThreadRunsTheLoopWhileThePrimaryBlocks) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  std::thread::id first;
  RunOn(loop, [&] { first = std::this_thread::get_id(); });
  for (int round = 0; round < 50; ++round) {
    const auto task = BlockPrimaryThread(loop);
    for (int i = 0; i < 10; ++i) {
      RunOn(loop, [&] {
        EXPECT_NE(std::this_thread::get_id(), first);
        EXPECT_FALSE(InlineRunner::Offer(task, Cost::kMayBlock))
            << "the standby thread must not block too";
      });
    }
    task->released.count_down();
    task->finished.wait();
  }
}

TEST(LoopTest, StandbyThreadSleepsWhileThePrimaryIsAvailable) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  std::thread::id first;
  RunOn(loop, [&] { first = std::this_thread::get_id(); });
  for (int i = 0; i < 1000; ++i) {
    RunOn(loop, [&] { EXPECT_EQ(std::this_thread::get_id(), first); });
  }
}

// While an event loop's primary thread is blocked, a standby thread runs the loop. A timer that is
// set on the standby thread must still fire punctually after the primary thread resumes.
TEST(LoopTest, TimersSetOnTheStandbyThreadFireOnTime) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  int late = 0;
  for (int round = 0; round < 20; ++round) {
    const auto task = BlockPrimaryThread(loop);
    std::latch rang(1);
    RunOn(loop, [&] { loop.After(std::chrono::milliseconds(5), [&] { rang.count_down(); }); });
    task->released.count_down();
    const auto began = std::chrono::steady_clock::now();
    rang.wait();
    late += std::chrono::steady_clock::now() - began > std::chrono::milliseconds(300) ? 1 : 0;
  }
  EXPECT_LT(late, 3) << "a busy machine may cause an occasional delay";
}

// Idle threads sleep until the next tick, which is up to a second away. Stop() must wake them.
TEST(LoopTest, StopDoesNotWaitForTheNextTick) {
  int waited = 0;
  for (int round = 0; round < 1000; ++round) {
    Loop loop("test", SystemClock());
    ASSERT_TRUE(loop.Start().ok());
    // Run a few empty callbacks, to give the event loop's two threads time to start and go to
    // sleep.
    for (int i = 0; i < 10; ++i) {
      RunOn(loop, [] {});
    }
    const auto began = std::chrono::steady_clock::now();
    loop.Stop();
    if (std::chrono::steady_clock::now() - began > std::chrono::milliseconds(500)) {
      ++waited;
    }
  }
  EXPECT_LT(waited, 3) << "a busy machine may cause an occasional delay";
}

TEST(LoopTest, StopsWhileWorkIsOffered) {
  for (int round = 0; round < 50; ++round) {
    auto loop = std::make_unique<Loop>("test", SystemClock());
    ASSERT_TRUE(loop->Start().ok());
    const InlineRunner inline_runner;
    bool ran = false;
    loop->PostShort([&] { ran = true; });
    loop->Stop();
    loop.reset();
    // The work may or may not have run. The test only checks that nothing uses the destroyed loop.
    (void)ran;
  }
}

}  // namespace
}  // namespace mainstay::net
