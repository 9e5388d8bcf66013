#include "base/env/activity.h"

#include <gtest/gtest.h>

#include <chrono>
#include <future>
#include <thread>

namespace mainstay {
namespace {

TEST(ActivityTest, QueuedWorkStandsStillUntilAThreadTakesIt) {
  Activity activity;
  EXPECT_EQ(activity.Sample(/*queued=*/false), 0);
  EXPECT_EQ(activity.Sample(/*queued=*/true), 1);
  EXPECT_EQ(activity.Sample(/*queued=*/true), 2);
  const Activity::Scope working(activity);
  for (int i = 0; i < 3; ++i) {
    EXPECT_EQ(activity.Sample(/*queued=*/true), 0) << "this thread is busy, not stuck";
  }
}

TEST(ActivityTest, ABlockedThreadIsFoundBesideABusyOne) {
  Activity activity;
  const Activity::Scope busy(activity);
  std::promise<void> release;
  std::thread blocked([&activity, released = release.get_future()] {
    const Activity::Scope working(activity);
    released.wait();
  });
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (activity.Sample(/*queued=*/false) < 10 && std::chrono::steady_clock::now() < deadline) {
    std::this_thread::yield();
  }
  EXPECT_LT(std::chrono::steady_clock::now(), deadline);
  release.set_value();
  blocked.join();
  EXPECT_EQ(activity.Sample(/*queued=*/false), 0);
}

}  // namespace
}  // namespace mainstay
