// Tests on which thread and in which order an event loop runs its work, and how it stops.
#include "net/io/loop.h"

#include <gtest/gtest.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <future>
#include <latch>
#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/env/clock.h"
#include "base/env/inline_runner.h"
#include "base/env/this_thread.h"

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

void UseProcessor(std::chrono::nanoseconds span) {
  for (const auto end = ProcessorTime() + span; ProcessorTime() < end;) {
  }
}

// An event loop whose time passes only while its connections work.
class BusyLoopTest : public ::testing::Test, public Clock {
 protected:
  struct FakeConnection : Pollable {
    ~FakeConnection() override { ::close(event); }
    int fd() const override { return event; }
    void OnReadable() override { on_input(); }
    void OnWritable() override {}
    void OnFlush() override { on_flush(); }
    bool in_handshake() const override { return stranger; }
    bool handshake_under_way() const override { return under_way; }
    void Receive() const { ASSERT_EQ(::eventfd_write(event, 1), 0); }

    const int event = ::eventfd(0, EFD_NONBLOCK);
    bool stranger = false;
    bool under_way = false;
    std::function<void()> on_input, on_flush;
  };

  void SetUp() override { ASSERT_TRUE(loop_.Start().ok()); }
  MonoTime Now() const override { return std::chrono::milliseconds(now_ms_); }
  WallTime WallNow() const override { return {}; }
  FakeConnection* Connect() {
    auto owned = std::make_unique<FakeConnection>();
    FakeConnection* const connection = owned.get();
    EXPECT_TRUE(loop_.Add(std::move(owned)));
    return connection;
  }
  // Adds connections that always have another millisecond of work.
  void Flood(int connections, bool strangers = false) {
    for (int i = 0; i < connections; ++i) {
      FakeConnection* const busy = Connect();
      busy->stranger = strangers;
      busy->on_flush = [this, busy] {
        ++now_ms_;
        UseProcessor(std::chrono::microseconds(200));
        loop_.MarkDirty(busy);
      };
      loop_.MarkDirty(busy);
    }
  }
  // Sends a request to `client` after `delay`, and returns the milliseconds until its response.
  int Latency(FakeConnection* client, std::chrono::milliseconds delay) {
    std::promise<int> latency;
    loop_.Post([&] {
      loop_.After(delay, [&] {
        client->on_input = [&] { loop_.Post([&] { loop_.MarkDirty(client); }); };
        client->on_flush = [&, sent = now_ms_] { latency.set_value(now_ms_ - sent); };
        client->Receive();
      });
    });
    const int result = latency.get_future().get();
    loop_.Stop();
    return result;
  }

  int now_ms_ = 0;
  Loop loop_{"test", *this};
};

TEST_F(BusyLoopTest, AQuietConnectionDoesNotWaitForEveryBusyOne) {
  FakeConnection* quiet = nullptr;
  RunOn(loop_, [&] { quiet = Connect(); });
  RunOn(loop_, [&] { Flood(100); });
  EXPECT_LE(Latency(quiet, std::chrono::milliseconds(800)), 6);
}

TEST_F(BusyLoopTest, AnEstablishedConnectionDoesNotWaitForEveryHandshake) {
  FakeConnection* established = nullptr;
  RunOn(loop_, [&] { established = Connect(); });
  loop_.Post([&] { Flood(500, /*strangers=*/true); });
  EXPECT_LE(Latency(established, std::chrono::milliseconds(1)), 6);
}

TEST_F(BusyLoopTest, AHandshakeThatHasBegunDoesNotWaitForNewOnes) {
  FakeConnection* begun = nullptr;
  RunOn(loop_, [&] {
    begun = Connect();
    begun->stranger = true;
    begun->under_way = true;
  });
  loop_.Post([&] { Flood(500, /*strangers=*/true); });
  EXPECT_LE(Latency(begun, std::chrono::milliseconds(1)), 6);
}

TEST_F(BusyLoopTest, TheHeaviestUserDoesNotStarve) {
  std::promise<int> served_at;
  RunOn(loop_, [&] {
    FakeConnection* const heavy = Connect();
    heavy->on_flush = [heavy] {
      UseProcessor(std::chrono::milliseconds(10));
      heavy->Receive();
    };
    heavy->on_input = [&] { served_at.set_value(now_ms_); };
    Flood(10);
    loop_.MarkDirty(heavy);
  });
  EXPECT_LE(served_at.get_future().get(), 40);
  loop_.Stop();
}

TEST_F(BusyLoopTest, AConnectionThatIsRemovedWhileItWaitsGetsNoTurn) {
  FakeConnection* quiet = nullptr;
  RunOn(loop_, [&] {
    quiet = Connect();
    Flood(10);
    FakeConnection* const removed = Connect();
    removed->on_flush = [] { ADD_FAILURE(); };
    loop_.MarkDirty(removed);
    loop_.Post([this, removed] { loop_.Remove(removed); });
  });
  EXPECT_LE(Latency(quiet, std::chrono::milliseconds(100)), 6);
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
