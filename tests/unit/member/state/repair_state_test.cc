// Tests that RepairState enforces the order of the steps of a store repair, and that it tracks the
// store and the WAL independently.
#include "member/state/repair_state.h"

#include <gtest/gtest.h>

namespace mainstay::server {
namespace {

TEST(RepairStateTest, AStoreIsReplacedWhileTheLogIsMissing) {
  using enum RepairEvent;
  RepairState state;
  EXPECT_TRUE(state.Advance(kLogLost));
  EXPECT_TRUE(state.Advance(kStoreDiverged));
  EXPECT_FALSE(state.Advance(kStoreUnreadable));
  EXPECT_TRUE(state.store_diverged() && state.may_lead_and_apply());
  for (const RepairEvent event : {kLeadershipEnded, kApplyStopped, kStoreLoaded, kStoreSwitched}) {
    EXPECT_TRUE(state.Advance(event));
    EXPECT_FALSE(state.may_lead_and_apply());
  }
  EXPECT_TRUE(state.Advance(kStoreInstalled));
  EXPECT_FALSE(state.Advance(kLeadershipEnded))
      << "a leadership transfer that finishes late is ignored";
  EXPECT_TRUE(state.store_ok());
  EXPECT_EQ(state.log(), LogPhase::kMissing);
}

TEST(RepairStateDeathTest, NoStoreIsSwitchedWhileApplyRuns) {
  RepairState state;
  state.Advance(RepairEvent::kStoreUnreadable);
  EXPECT_DEATH(state.Advance(RepairEvent::kStoreLoaded), "kParked");
}

}  // namespace
}  // namespace mainstay::server
