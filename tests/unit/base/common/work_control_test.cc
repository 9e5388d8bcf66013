// Tests the ways in which a WorkControl can cancel or slow down a long-running operation.
#include "base/common/work_control.h"

#include <gtest/gtest.h>

namespace mainstay {
namespace {

TEST(WorkControlTest, TheDefaultNeverCancels) {
  const WorkControl control;
  EXPECT_TRUE(control.Check(100).ok());
  EXPECT_EQ(control.canceled_flag(), nullptr);
}

TEST(WorkControlTest, AFlagCancelsAllCopies) {
  std::atomic<bool> canceled = false;
  const WorkControl control(canceled);
  const WorkControl copy = control;
  EXPECT_TRUE(copy.Check().ok());
  canceled = true;
  EXPECT_TRUE(absl::IsCancelled(control.Check()));
  EXPECT_TRUE(absl::IsCancelled(copy.Check()));
  EXPECT_EQ(copy.canceled_flag(), &canceled);
}

TEST(WorkControlTest, AConditionIsEvaluatedAtEveryCheck) {
  int checks = 0;
  const WorkControl control = WorkControl::While([&] { return ++checks < 2; });
  EXPECT_TRUE(control.Check().ok());
  EXPECT_TRUE(absl::IsCancelled(control.Check()));
}

TEST(WorkControlTest, AHookSeesTheProgressAndChoosesTheError) {
  size_t total = 0;
  const WorkControl control([&](size_t bytes) {
    total += bytes;
    return total <= 10 ? absl::OkStatus() : ResourceExhausted("the disk is full");
  });
  EXPECT_TRUE(control.Check(10).ok());
  EXPECT_TRUE(control.Check().ok());
  EXPECT_EQ(control.Check(1), ResourceExhausted("the disk is full"));
}

}  // namespace
}  // namespace mainstay
