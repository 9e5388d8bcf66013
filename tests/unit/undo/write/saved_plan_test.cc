// Tests that a saved plan outlasts the failure of a later run.
#include "undo/write/saved_plan.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>

#include "tests/sim/disk.h"
#include "tests/support/disk_fault.h"

namespace mainstay::undo {
namespace {

// Saves a plan for two keys, or continues the saved one. Like a second run of an undo, it then finds
// a later version of the first key, and saves the plan again.
Status SaveOrContinue(FileSystem& files) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<SavedPlan> plan,
                      SavedPlan::Open(files, "name", "/tmp/scratch"));
  Target target{.items = {{.key = "a"}, {.key = "b"}}};
  int64_t begun_at = 5;
  if (plan->saved()) {
    MS_ASSIGN_OR_RETURN(target, plan->Load(begun_at));
    target.items[0].last = {.create_revision = 1000, .mod_revision = 2000, .number = 2};
  }
  return plan->Save(target, begun_at);
}

TEST(SavedPlanTest, NoDiskErrorInASecondRunDamagesThePlan) {
  testing::ForEachDiskFault([](testing::DiskFault& fault) {
    sim::Disk disk;
    ASSERT_EQ(SaveOrContinue(disk), Status());
    const Status status = fault.During(disk, [&disk] { return SaveOrContinue(disk); });
    EXPECT_EQ(SaveOrContinue(disk), Status()) << "after " << status;
  });
}

}  // namespace
}  // namespace mainstay::undo
