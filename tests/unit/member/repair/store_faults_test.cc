// Tests when StoreRepair declares the store faulty: after damage, lasting read errors, a snapshot
// that does not fit, or a comparison of hashes. It also tests the two precautions for a later
// start, which are the marker after a fatal error and the copy of the member list.
#include <gtest/gtest.h>

#include <cerrno>

#include "base/env/disk_errors.h"
#include "tests/unit/member/repair/store_repair_fixture.h"

namespace mainstay::member {
namespace store_faults {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

using StoreDamageTest = StoreRepairFixture;

TEST_F(StoreDamageTest, OnlyConfirmedDamageFencesTheStore) {
  store_.failure = Internal("a flush has failed");
  Tick();
  EXPECT_FALSE(IsFenced());
  store_.failure = DataLoss("a bad block");
  Tick();
  EXPECT_TRUE(IsFenced());
  EXPECT_FALSE(shared_.repair.store_diverged());
  EXPECT_EQ(Marker(), "store a bad block");
}

TEST_F(StoreDamageTest, TheOnlyMemberExitsAndLeavesItsStoreUnmarked) {
  List({Served(2)});
  store_.failure = DataLoss("a bad block");
  Tick();
  EXPECT_EQ(fatal_, DataLoss("a bad block; no other member has the data: restore a snapshot into a "
                             "new --data-dir"));
  repair_->OnFatalStoreError(store_.failure);
  EXPECT_EQ(Marker(), "");
}

TEST_F(StoreDamageTest, AFatalErrorMarksTheStoreIfItSuggestsDamage) {
  const std::pair<Status, bool> cases[] = {{DataLoss("a bad block"), true},
                                           {RestartNeeded(ErrnoStatus("read", EIO)), true},
                                           {RestartNeeded(ErrnoStatus("read", ENOMEM)), false},
                                           {ErrnoStatus("write", ENOSPC), false}};
  for (const auto& [error, marks] : cases) {
    repair_->OnFatalStoreError(error);
    EXPECT_EQ(Marker(), marks ? "store " + std::string(Message(error)) : "") << error;
    ASSERT_EQ(disk_.RemoveTree("/member/store.faulty"), Status());
  }
}

TEST_F(StoreDamageTest, AFatalErrorNeverMarksADivergedStoreAsMerelyDamaged) {
  repair_->Diverged("another history");
  repair_->OnFatalStoreError(DataLoss("a bad block"));
  EXPECT_EQ(Marker(), "");
  Settle();
  EXPECT_EQ(Marker(), "store another history");
}

TEST_F(StoreDamageTest, AFollowerGivesUpAStoreOnlyIfThatMakesRoomForASnapshot) {
  const int64_t small = 32 * options_.disk_unit();
  const auto fences_after = [&](const std::function<void()>& change) {
    Elect(1);
    others_[3] = {};
    shared_.commit_index = 99;
    shared_.disk.oversized_snapshot = 100;
    shared_.disk.free_before_snapshot = small + 1;
    store_.bytes = static_cast<uint64_t>(small) + 1;
    change();
    Tick();
    return IsFenced();
  };
  EXPECT_FALSE(fences_after([&] { shared_.commit_index = 100; }));
  EXPECT_FALSE(fences_after([&] { others_[3].status = kHttpNotFound; }));
  EXPECT_FALSE(fences_after([&] { shared_.disk.free_before_snapshot = small; }));
  EXPECT_FALSE(fences_after([&] { --store_.bytes; }));
  EXPECT_FALSE(fences_after([&] { Elect(0); }));
  Elect(1);
  Tick();
  EXPECT_FALSE(IsFenced()) << "each failed snapshot is judged only once";
  EXPECT_TRUE(fences_after([] {}));
  EXPECT_FALSE(shared_.repair.store_diverged());
}

// ---- Read errors

class UnreadableStoreTest : public StoreRepairFixture {
 protected:
  void FailReads(int error = EIO) {
    store_.read_error = ErrnoStatus("read", error);
    Tick();
  }
};

TEST_F(UnreadableStoreTest, AFollowerGivesUpItsStoreAfterFiveSecondsOfErrors) {
  shared_.applied_index = 10;
  FailReads();
  EXPECT_EQ(Metric("store_unreadable"), 1);
  Tick(milliseconds(4999));
  EXPECT_EQ(others_.TakeHashRequests(), Ids()) << "an unreadable store is not compared either";
  Tick(milliseconds(1));
  EXPECT_TRUE(IsFenced());
  EXPECT_EQ(Marker(), "store " + std::string(Message(store_.read_error)));
  EXPECT_EQ(hand_overs_, 0);
}

TEST_F(UnreadableStoreTest, TheWaitBeginsAnewAfterAReadHasSucceeded) {
  FailReads();
  store_.read_error = Status();
  Tick(seconds(4));
  EXPECT_EQ(Metric("store_unreadable"), 0);
  FailReads();
  Tick(seconds(4));
  EXPECT_FALSE(IsFenced());
  Tick(seconds(1));
  EXPECT_TRUE(IsFenced());
}

TEST_F(UnreadableStoreTest, AShortageOfMemoryNeverCostsTheStore) {
  FailReads(ENOMEM);
  Tick(seconds(60));
  EXPECT_FALSE(IsFenced());
}

TEST_F(UnreadableStoreTest, TheStoreIsKeptUntilAnotherVoterCanReadItsOwn) {
  List({Served(1), Served(2), Served(3), AsLearner(Served(4))});
  others_[1].status = kHttpUnavailable;
  others_[3].status = StorePeers::kDown;
  FailReads();
  Tick(seconds(5));
  EXPECT_FALSE(IsFenced());
  others_[3].status = kHttpOk;
  Tick(seconds(5));
  EXPECT_TRUE(IsFenced());
}

TEST_F(UnreadableStoreTest, TheStoreIsKeptIfTheErrorsStopWhileThePeersAreAsked) {
  FailReads();
  BeginTick(seconds(5));
  BeginTick(seconds(5));
  store_.read_error = Status();
  Settle();
  EXPECT_EQ(others_.TakeHashRequests(), (Ids{1, 3}));
  EXPECT_FALSE(IsFenced());
}

TEST_F(UnreadableStoreTest, AMemberWithoutALeaderKeepsItsStore) {
  Elect(0);
  FailReads();
  Tick(seconds(5));
  EXPECT_FALSE(IsFenced());
  EXPECT_EQ(hand_overs_, 0);
}

TEST_F(UnreadableStoreTest, ALeaderKeepsItsStoreAndTriesAHandoverEveryFiveSeconds) {
  Elect(2);
  FailReads();
  for (int second = 1; second <= 15; ++second) {
    Tick(seconds(1));
    EXPECT_EQ(hand_overs_, second / 5);
  }
  EXPECT_FALSE(IsFenced());
}

// ---- Comparing hashes

class StoreComparisonTest : public StoreRepairFixture {
 protected:
  StoreComparisonTest() { shared_.applied_index = 10; }

  // Ticks, and returns true if the peers were asked for their hashes.
  bool Compares() {
    Tick();
    return !others_.TakeHashRequests().empty();
  }
  // Sets the growth of the hashes of members 1, 3 and so on. This member's is 5. A growth of 0
  // stands for a member that is down.
  void SetGrowths(const std::vector<uint64_t>& growths) {
    for (size_t i = 0; i < growths.size(); ++i) {
      others_[i == 0 ? 1 : i + 2] = {growths[i] != 0 ? kHttpOk : StorePeers::kDown,
                                     HashesGrownBy(growths[i])};
    }
  }
  // Returns the number of comparisons up to the next alarm, or 0 if there is no alarm.
  int ComparisonsUntilAlarm() {
    alarms_.clear();
    for (int count = 1; count <= 30; ++count) {
      Tick();
      if (!alarms_.empty()) {
        return count;
      }
    }
    return 0;
  }
  double Comparisons() { return Metric("state_hash_comparisons_total"); }
  double Differences() { return Metric("state_hash_differences_total"); }
};

TEST_F(StoreComparisonTest, MembersThatAgreeAreComparedAgainOnlyAfterTheNextEntry) {
  EXPECT_TRUE(Compares());
  EXPECT_FALSE(Compares());
  EXPECT_EQ(Comparisons(), 1);
  EXPECT_EQ(Differences(), 0);
  shared_.applied_index = 11;
  EXPECT_TRUE(Compares());
}

TEST_F(StoreComparisonTest, ComparisonsGoOnUntilEveryMainstayMemberHasReportedTheSameEntry) {
  const StorePeers::Peer unfinished[] = {{.status = StorePeers::kDown},
                                         {.status = kHttpUnavailable},
                                         {.hashes = HashesGrownBy(4, /*last=*/9)},
                                         {.hashes = {}}};
  for (const StorePeers::Peer& peer : unfinished) {
    others_[1] = peer;
    EXPECT_TRUE(Compares());
  }
  others_[1] = {.status = kHttpNotFound};  // An etcd member will never report a hash.
  EXPECT_TRUE(Compares());
  EXPECT_FALSE(Compares());
}

TEST_F(StoreComparisonTest, OneComparisonRunsAtATime) {
  BeginTick();
  Tick();
  EXPECT_EQ(others_.TakeHashRequests(), (Ids{1, 3}));
}

TEST_F(StoreComparisonTest, ARoundInWhichNoPeerRespondsIsNoComparison) {
  SetGrowths({0, 0});
  EXPECT_TRUE(Compares());
  EXPECT_EQ(Comparisons(), 0);
}

TEST_F(StoreComparisonTest, AMemberThatIsOutvotedFencesItself) {
  SetGrowths({6, 6});
  Tick();
  EXPECT_TRUE(shared_.repair.store_diverged());
  EXPECT_EQ(Marker(),
            "store another state than the majority's since entries after index 1 up to 10");
  EXPECT_EQ(Differences(), 1);
}

TEST_F(StoreComparisonTest, AMemberThatIsOutvotedAtACompactionFencesItself) {
  hashes_.compactions = {{50, 10, 15}};
  others_[1].hashes.compactions = others_[3].hashes.compactions = {{51, 10, 15}};
  Tick();
  EXPECT_TRUE(shared_.repair.store_diverged());
  EXPECT_EQ(Marker(), "store another history than the majority's at revision 15");
  EXPECT_EQ(Differences(), 1);
}

TEST_F(StoreComparisonTest, AMemberThatIsRemovedDuringTheComparisonHasNoVote) {
  SetGrowths({6, 6});
  BeginTick();
  List({Served(1), Served(2), Served(4)});
  Settle();
  EXPECT_FALSE(IsFenced());
}

TEST_F(StoreComparisonTest, AMemberThatIsNotListedYetJudgesNothing) {
  List({Served(1), Served(3)});
  SetGrowths({0, 0});
  Tick();
  SetGrowths({5, 6});
  Tick();
  EXPECT_EQ(Comparisons(), 0);
}

TEST_F(StoreComparisonTest, AStoreThatIsFencedDuringTheComparisonIsNotJudged) {
  BeginTick();
  repair_->Diverged("another history");
  Settle();
  EXPECT_EQ(Comparisons(), 0);
}

TEST_F(StoreComparisonTest, TheLeaderRaisesTheAlarmAfterTenComparisonsWithoutAMajority) {
  Elect(2);
  SetGrowths({6, 0});
  EXPECT_EQ(ComparisonsUntilAlarm(), 10);
  EXPECT_EQ(alarms_, std::vector{MemberId(0)});
  EXPECT_EQ(ComparisonsUntilAlarm(), 10) << "the first alarm has not taken effect";
  has_alarm_ = true;
  EXPECT_EQ(ComparisonsUntilAlarm(), 0);
  has_alarm_ = false;
  Elect(1);
  EXPECT_EQ(ComparisonsUntilAlarm(), 0);
  EXPECT_FALSE(IsFenced());
}

TEST_F(StoreComparisonTest, AnyResultThatLeavesTheVotersInNoDoubtRestartsTheCountForTheAlarm) {
  List({Served(1), Served(2), Served(3), AsLearner(Served(4))});
  Elect(2);
  const Ids undecided{6, 0, 0}, same{5, 0, 0}, peer_is_wrong{6, 5, 0}, learner_differs{0, 0, 6};
  for (const Ids& growths : {same, peer_is_wrong, learner_differs}) {
    SetGrowths(undecided);
    Tick();
    SetGrowths(growths);
    Tick();
    SetGrowths(undecided);
    EXPECT_EQ(ComparisonsUntilAlarm(), 10);
  }
  EXPECT_FALSE(IsFenced());
}

// ---- The copy of the member list

class MembersCopyTest : public StoreRepairFixture {
 protected:
  MembersCopyTest() { ready_ = true; }

  // Returns the number of members in the copy, or -1 if there is no copy.
  ptrdiff_t Copied() {
    membership::Cluster copy({});
    return LoadMembersCopy(disk_, "/member", &copy).ok() ? std::ssize(copy.view()->members) : -1;
  }
};

TEST_F(MembersCopyTest, EachMemberListIsSavedOnce) {
  BeginTick();
  Tick();
  EXPECT_EQ(Copied(), 3);
  const uint64_t steps = disk_.steps();
  Tick(seconds(60));
  EXPECT_EQ(disk_.steps(), steps);
  List({Served(1), Served(2)});
  Tick();
  EXPECT_EQ(Copied(), 2);
}

TEST_F(MembersCopyTest, NeitherAListFromTheReplayNorAnEmptyOneIsSaved) {
  ready_ = false;
  Tick();
  ready_ = true;
  List({});
  Tick();
  EXPECT_EQ(Copied(), -1);
}

TEST_F(MembersCopyTest, AFailedWriteIsRepeatedAfterTenSeconds) {
  FailWrites(true);
  Tick();
  FailWrites(false);
  Tick(milliseconds(9999));
  EXPECT_EQ(Copied(), -1);
  Tick(milliseconds(1));
  EXPECT_EQ(Copied(), 3);
}

TEST_F(MembersCopyTest, AFullPoolDelaysTheCopyOnlyUntilTheNextTick) {
  pool_is_full_ = true;
  Tick();
  pool_is_full_ = false;
  Tick();
  EXPECT_EQ(Copied(), 3);
}

}  // namespace
}  // namespace store_faults
}  // namespace mainstay::member
