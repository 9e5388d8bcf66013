// Tests that RepairState enforces the order of the steps of a store repair, and that it tracks the
// store and the WAL independently.
#include "member/state/repair_state.h"

#include <gtest/gtest.h>

namespace mainstay::member {
namespace {

TEST(RepairStateTest, AStoreIsReplacedWhileTheLogIsMissing) {
  using enum RepairEvent;
  RepairState state;
  state.Advance(kLogLost);
  state.Advance(kStoreDiverged);
  EXPECT_DEATH(state.Advance(kStoreUnreadable), "kServing");
  EXPECT_TRUE(state.store_diverged() && state.may_lead_and_apply());
  for (const RepairEvent event : {kLeadershipEnded, kApplyStopped, kStoreLoaded, kStoreSwitched}) {
    state.Advance(event);
    EXPECT_FALSE(state.may_lead_and_apply());
  }
  state.Advance(kStoreInstalled);
  state.Advance(kLeadershipEnded);  // A leadership transfer that finishes late is ignored.
  EXPECT_TRUE(state.store_ok());
  EXPECT_EQ(state.log(), LogPhase::kMissing);
}

TEST(RepairStateDeathTest, NoStoreIsSwitchedWhileApplyRuns) {
  RepairState state;
  state.Advance(RepairEvent::kStoreUnreadable);
  EXPECT_DEATH(state.Advance(RepairEvent::kStoreLoaded), "kParked");
}

}  // namespace
}  // namespace mainstay::member
