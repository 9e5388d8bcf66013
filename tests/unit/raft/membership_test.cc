// Tests how the Raft core takes on a configuration. conf_change_test.cc tests the changes alone.
#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {

TEST(CoreMembershipTest, AJoiningMemberStoresEntriesBeforeItKnowsAnyVoter) {
  CoreHarness member({.voters = {}});
  member.Step(CoreHarness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_EQ(member.Sent(MessageType::kAppResp).at(0).index, Index(1));
}

TEST(CoreMembershipTest, AStartCommitsAChangeThatAnotherOneFollows) {
  InitialState state;
  for (const uint64_t count : {1u, 2u}) {
    state.entries.push_back({Term(1), Index(count), EntryType::kConfChange});
    EXPECT_EQ(Core({.id = MemberId(1)}, state).commit_index(), Index(count - 1));
  }
}

TEST(CoreMembershipTest, TheChangeInTheLastEntryOfASnapshotIsSkipped) {
  CoreHarness member({});
  member.Step(CoreHarness::SnapshotUpTo(Id(1, 9), {MemberId(1), MemberId(2)}));
  const ConfChange removal{.type = ConfChangeType::kRemoveNode, .node_id = MemberId(2)};
  EXPECT_EQ(member.core().ApplyConfChange(Index(9), removal).value().voters.size(), 2u);
}

TEST(CoreMembershipTest, ANewVoterHasUntilTheSecondQuorumCheckToRespond) {
  CoreHarness leader({.voters = {1}});
  leader.Lead();
  leader.Tick(9);
  const ConfChange addition{.type = ConfChangeType::kAddNode, .node_id = MemberId(2)};
  leader.core().Propose({{EntryType::kConfChange, EncodeConfChange(addition)}});
  leader.Settle();
  leader.Tick(10);
  EXPECT_EQ(leader.core().role(), Role::kLeader);
  leader.Tick();
  EXPECT_EQ(leader.core().role(), Role::kFollower);
}

TEST(CoreMembershipTest, OnlyADirectoryThatLosesItsPlaceStops) {
  constexpr DirectoryId kOwn = 11, kOther = 12;
  const auto conflict_after = [](const Places& before, DirectoryId after) {
    CoreHarness member({.places = before, .options = {.directory = kOwn}});
    const ConfChange change = ChangeOfPlaces({{{MemberId(1), {after}}}});
    EXPECT_TRUE(member.core().ApplyConfChange(Index(1), change).ok());
    return member.core().TakeOutput().conflict;
  };
  const Places placed{{{MemberId(1), {kOwn}}}};
  EXPECT_EQ(conflict_after(placed, kOther), Conflict::kLogIsOlder);
  EXPECT_EQ(conflict_after(placed, kOwn), std::nullopt);
  EXPECT_EQ(conflict_after(Places(), kOther), std::nullopt);
}

}  // namespace
}  // namespace mainstay::raft
