// Tests Backoff, LogLimit and the formatting of times.
#include <gtest/gtest.h>

#include <chrono>
#include <cstdlib>
#include <ctime>
#include <iostream>

#include "base/common/backoff.h"
#include "base/common/log_limit.h"
#include "base/common/time_text.h"

namespace mainstay {
namespace {

using namespace std::chrono_literals;

TEST(BackoffTest, PausesDoubleUpToTheirLimitUntilAReset) {
  Backoff backoff(1s, 5s);
  for (const auto expected : {1s, 2s, 4s, 5s, 5s}) {
    EXPECT_EQ(backoff.NextPause(), expected);
  }
  EXPECT_EQ(backoff.Failed(10s), 15s);
  backoff.Reset();
  EXPECT_FALSE(backoff.Paused(10s));
  EXPECT_EQ(backoff.NextPause(), 1s);
}

TEST(BackoffTest, TheFirstRetryCanBeImmediate) {
  Backoff backoff(1s, 5s, Backoff::FirstRetry::kAtOnce);
  for (const auto expected : {0s, 1s, 2s}) {
    EXPECT_EQ(backoff.NextPause(), expected);
  }
  backoff.Reset();
  EXPECT_EQ(backoff.pause(), 0s);
}

TEST(BackoffTest, FailuresDuringAPauseDoNotCount) {
  Backoff backoff(4ms, 4s);
  int attempts = 0;
  for (MonoTime now{}; now < 60s; now += 1ms) {
    attempts += backoff.Paused(now) ? 0 : 1;
    backoff.Failed(now);
  }
  EXPECT_EQ(attempts, 10 + 14);
}

TEST(LogLimitTest, AWindowBeginsWithItsFirstLine) {
  LogLimit limit(10s, 2);
  EXPECT_TRUE(limit.Allow(3s));
  EXPECT_TRUE(limit.Allow(4s));
  EXPECT_FALSE(limit.Allow(12s));
  EXPECT_EQ(limit.refused(), 1u);
  EXPECT_TRUE(limit.Allow(13s));
  EXPECT_TRUE(limit.Allow(13s));
  EXPECT_EQ(limit.refused(), 0u);
  limit.Reset();
  EXPECT_TRUE(limit.Allow(13s));
}

TEST(TimeTextTest, FractionsAreTruncatedAndLateYearsDoNotOverflow) {
  EXPECT_EQ(FormatWallTime(kRfc3339Micros, 1'999'999'999ns), "1970-01-01T00:00:01.999999Z");
  EXPECT_EQ(FormatWallTime("%FT%TZ", 253'402'300'799s), "9999-12-31T23:59:59Z");
}

TEST(TimeTextTest, LocalTimeFollowsAPosixRule) {
  const auto print_in_child = [] {
    ::setenv("TZ", "JST-9", 1);
    ::tzset();
    std::cerr << FormatLocalTime("%T%z", 1s);
    std::_Exit(0);
  };
  EXPECT_EXIT(print_in_child(), ::testing::ExitedWithCode(0), "09:00:01[+]0900");
}

}  // namespace
}  // namespace mainstay
