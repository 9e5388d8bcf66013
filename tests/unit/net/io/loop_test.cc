// Tests on which thread and in which order an event loop runs posted work, and how it stops.
#include "net/io/loop.h"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <latch>
#include <memory>
#include <thread>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/env/clock.h"
#include "base/env/inline_runner.h"

namespace mainstay::net {
namespace {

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

void RunOn(Loop& loop, absl::AnyInvocable<void()> work) {
  std::latch done(1);
  loop.Post([&] {
    work();
    done.count_down();
  });
  done.wait();
}

TEST(LoopTest, ShortWorkDoesNotOvertakeOtherWork) {
  Loop loop("test", SystemClock());
  ASSERT_TRUE(loop.Start().ok());
  const std::thread::id test_thread = std::this_thread::get_id();
  for (int round = 0; round < 500; ++round) {
    std::vector<int> order;
    {
      const InlineRunner inline_runner;
      loop.PostShort([&] { order.push_back(1); });
      loop.Post([&] {
        order.push_back(2);
        EXPECT_NE(std::this_thread::get_id(), test_thread) << "only short work may run inline";
      });
      loop.PostShort([&] { order.push_back(3); });
    }
    RunOn(loop, [] {});
    ASSERT_EQ(order, (std::vector{1, 2, 3}));
  }
}

// An idle loop sleeps until the next tick, which is up to a second away. Stop() must wake it.
TEST(LoopTest, StopDoesNotWaitForTheNextTick) {
  int waited = 0;
  for (int round = 0; round < 1000; ++round) {
    Loop loop("test", SystemClock());
    ASSERT_TRUE(loop.Start().ok());
    // Run a few empty callbacks, to give the event loop's thread time to start and go to sleep.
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
