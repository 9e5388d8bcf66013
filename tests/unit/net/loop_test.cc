// Goal: a loop is served at all times, whichever of its threads is lent to whom.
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

TEST(HandoffBudgetTest, EndsWhereOthersKeepComingAndGrowsLongerEachTime) {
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
  EXPECT_EQ(attempts, HandoffBudget::kAttemptsMin) << "quiet absences make up for it";
}

TEST(HandoffBudgetTest, OneDisturbanceInAWhileIsNothing) {
  HandoffBudget budget;
  for (int i = 0; i < 10000; ++i) {
    ASSERT_TRUE(budget.Allows()) << i;
    budget.Record(/*disturbed=*/i % 4 == 0);
  }
}

TEST(AdaptiveSpinTest, PaysAfterARowOfEventsThatCameSoon) {
  AdaptiveSpin spin;
  for (int i = 0; i < AdaptiveSpin::kHitsMin; ++i) {
    EXPECT_FALSE(spin.ShouldSpin()) << i;
    spin.Record(AdaptiveSpin::kSpinMax / 2);
  }
  EXPECT_TRUE(spin.ShouldSpin());
  spin.Record(AdaptiveSpin::kSpinMax);
  EXPECT_FALSE(spin.ShouldSpin()) << "one look in vain is enough";
}

TEST(LoopTest, ShortWorkRunsOnAThreadThatLendsItself) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  std::atomic<std::thread::id> place;
  const auto post = [&] {
    std::latch done(1);
    {
      const InlineRunner inline_runner;
      loop.PostShort([&] {
        place.store(std::this_thread::get_id());
        done.count_down();
      });
      EXPECT_NE(place.load(), std::this_thread::get_id()) << "not here before the scope ends";
    }
    done.wait();
  };
  do {  // the loop's own thread may be up, and first
    post();
  } while (place.load() != std::this_thread::get_id());
  std::latch done(1);
  loop.PostShort([&] {
    place.store(std::this_thread::get_id());
    done.count_down();
  });
  done.wait();
  EXPECT_NE(place.load(), std::this_thread::get_id()) << "it did not lend itself";
}

// A task that waits for the disk until it is told that it was written.
struct Disk : InlineTask {
  void RunInline() override {
    waits.count_down();
    answers.wait();
    back.count_down();
  }
  void RunOnOwnThread() override { FAIL(); }
  std::latch waits{1}, answers{1}, back{1};
};

void RunOn(Loop& loop, absl::AnyInvocable<void()> work) {
  std::latch done(1);
  loop.Post([&] {
    work();
    done.count_down();
  });
  done.wait();
}

std::shared_ptr<Disk> SendAway(Loop& loop) {
  const auto disk = std::make_shared<Disk>();
  for (bool taken = false; !taken;) {
    RunOn(loop, [&] { taken = InlineRunner::Offer(disk, Cost::kMayBlock); });
  }
  disk->waits.wait();
  return disk;
}

TEST(LoopTest, IsServedWhileItsThreadWaitsForTheDisk) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  std::thread::id first;
  RunOn(loop, [&] { first = std::this_thread::get_id(); });
  for (int round = 0; round < 50; ++round) {
    const auto disk = SendAway(loop);
    for (int i = 0; i < 10; ++i) {
      RunOn(loop, [&] {
        EXPECT_NE(std::this_thread::get_id(), first);
        EXPECT_FALSE(InlineRunner::Offer(disk, Cost::kMayBlock)) << "nobody would be left";
      });
    }
    disk->answers.count_down();
    disk->back.wait();
  }
}

TEST(LoopTest, TheSecondThreadSleepsWhileTheFirstIsThere) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  std::thread::id first;
  RunOn(loop, [&] { first = std::this_thread::get_id(); });
  for (int i = 0; i < 1000; ++i) {
    RunOn(loop, [&] { EXPECT_EQ(std::this_thread::get_id(), first); });
  }
}

// The first thread comes back to a timer that it has not planned for.
TEST(LoopTest, TimersOfTheSecondThreadAreKept) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  int late = 0;
  for (int round = 0; round < 20; ++round) {
    const auto disk = SendAway(loop);
    std::latch rang(1);
    RunOn(loop, [&] { loop.After(std::chrono::milliseconds(5), [&] { rang.count_down(); }); });
    disk->answers.count_down();
    const auto began = std::chrono::steady_clock::now();
    rang.wait();
    late += std::chrono::steady_clock::now() - began > std::chrono::milliseconds(300) ? 1 : 0;
  }
  EXPECT_LT(late, 3) << "a busy machine may stand still for once";
}

// Both threads sleep until the next tick, a second away, unless they are woken.
TEST(LoopTest, AStopWaitsForNoTick) {
  int waited = 0;
  for (int round = 0; round < 1000; ++round) {
    Loop loop("test", SystemClock());
    ASSERT_TRUE(loop.Start().ok());
    for (int i = 0; i < 10; ++i) {  // until both sleep
      RunOn(loop, [] {});
    }
    const auto began = std::chrono::steady_clock::now();
    loop.Stop();
    if (std::chrono::steady_clock::now() - began > std::chrono::milliseconds(500)) {
      ++waited;
    }
  }
  EXPECT_LT(waited, 3) << "a busy machine may stand still for once";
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
    (void)ran;  // either way: nobody touches the loop from here on
  }
}

}  // namespace
}  // namespace mainstay::net
