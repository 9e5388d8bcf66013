// Tests what StoreRepair does with a faulty store: it gives up leadership, marks the store, and
// asks the peers for another one. store_repair_test.cc tests the same with whole members.
#include <gtest/gtest.h>

#include "base/env/disk_errors.h"
#include "proto/mainstay/peer.pb.h"
#include "tests/unit/member/repair/store_repair_fixture.h"

namespace mainstay::member {
namespace store_replacement {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

class StoreReplacementTest : public StoreRepairFixture {
 protected:
  static constexpr char kNoHelper[] = "no member can provide a copy of its store";

  void Diverge() {
    repair_->Diverged("another history");
    Settle();
  }
  // Takes the repair to the point at which the next tick may ask for a store.
  void Park() {
    Diverge();
    StopApplying();
  }
  Ids AskedAfter(std::chrono::nanoseconds wait = {}) {
    Tick(wait);
    return others_.TakeStoreRequests();
  }
  void Respond(int first, int third) {
    others_[1].status = first;
    others_[3].status = third;
  }
  bool KeepsTheFirstStore() {
    stores_.Reap(pool_);
    Settle();
    return disk_.Exists("/member/store/rows");
  }
  StorePhase phase() const { return shared_.repair.store(); }
};

TEST_F(StoreReplacementTest, AFaultyStoreIsMarkedReplacedAndKeptForInspection) {
  shared_.applied_index = 10;
  Tick();
  EXPECT_EQ(Metric("store_faulty"), 0);
  Diverge();
  EXPECT_EQ(phase(), StorePhase::kParking);
  EXPECT_EQ(hand_overs_, 0);
  EXPECT_EQ(Marker(), "store another history");
  EXPECT_EQ(AskedAfter(), Ids()) << "the applier is still running";
  EXPECT_EQ(Metric("store_faulty"), 1);

  StopApplying();
  const uint64_t steps = disk_.steps();
  EXPECT_EQ(AskedAfter(), Ids{1});
  StoreRequest request;
  ASSERT_TRUE(request.ParseFromString(others_.last_body));
  EXPECT_EQ(request.member_id(), 2u);
  EXPECT_EQ(request.applied_index(), 10u);
  EXPECT_EQ(disk_.steps(), steps) << "the marker is written only once";
  EXPECT_EQ(Metric("store_replaced_total"), 0);

  InstallStore();
  Tick();
  EXPECT_EQ(Metric("store_faulty"), 0);
  EXPECT_EQ(Metric("store_replaced_total"), 1);
  EXPECT_TRUE(KeepsTheFirstStore());
}

TEST_F(StoreReplacementTest, ASecondFaultOfTheSameStoreChangesNothing) {
  Park();
  repair_->Diverged("another state");
  Settle();
  EXPECT_EQ(phase(), StorePhase::kParked);
  EXPECT_EQ(Marker(), "store another history");
}

TEST_F(StoreReplacementTest, AFaultOfANewStoreIsNoticedBeforeTheNextTick) {
  Park();
  InstallStore();
  Diverge();
  EXPECT_TRUE(IsFenced());
  EXPECT_EQ("/member/" + Marker(), stores_.dir() + " another history");
}

TEST_F(StoreReplacementTest, ALateMarkerOfTheOldStoreDoesNotCountForTheNewOne) {
  repair_->Diverged("another history");
  InstallStore();
  Park();
  Tick();
  EXPECT_EQ("/member/" + Marker(), stores_.dir() + " another history");
}

TEST_F(StoreReplacementTest, AMarkerThatCouldNotBeWrittenIsWrittenLater) {
  FailWrites(true);
  Park();
  FailWrites(false);
  Tick();
  EXPECT_EQ(Marker(), "store another history");
}

// ---- Giving up leadership

TEST_F(StoreReplacementTest, ADivergedLeaderHandsOverBeforeItStopsRaftAndTheApplier) {
  struct Thread : TaskHandle {
    void Wake() override { woken = true; }
    bool woken = false;
  } raft_thread, apply_thread;
  shared_.raft.Open(raft_thread);
  shared_.apply.Open(apply_thread);
  Elect(2);
  hand_over_succeeds_ = true;
  repair_->Diverged("another history");
  BeginTick();
  EXPECT_EQ(phase(), StorePhase::kFenced);
  Settle();
  EXPECT_EQ(hand_overs_, 1);
  EXPECT_EQ(phase(), StorePhase::kParking);
  EXPECT_TRUE(raft_thread.woken);
  EXPECT_TRUE(apply_thread.woken);
}

TEST_F(StoreReplacementTest, ADivergedLeaderStepsDownAfterFiveFailedHandoversInEachRepair) {
  Elect(2);
  for (int repair = 0; repair < 2; ++repair) {
    Diverge();
    for (int tick = 0; tick < 5; ++tick) {
      EXPECT_EQ(phase(), StorePhase::kFenced);
      Tick();
    }
    EXPECT_EQ(phase(), StorePhase::kParking);
    EXPECT_EQ(std::exchange(hand_overs_, 0), 5);
    InstallStore();
  }
}

TEST_F(StoreReplacementTest, ALeaderWithADamagedStoreStepsDownAtOnce) {
  Elect(2);
  store_.failure = DataLoss("a bad block");
  Tick();
  EXPECT_EQ(phase(), StorePhase::kParking);
  EXPECT_EQ(hand_overs_, 0);
}

// ---- Asking for a store

TEST_F(StoreReplacementTest, ThePeersAreAskedEveryTwoSecondsBeginningWithTheLeader) {
  Elect(3);
  Respond(kHttpConflict, StorePeers::kDown);
  Park();
  EXPECT_EQ(AskedAfter(), (Ids{3, 1}));
  EXPECT_EQ(AskedAfter(milliseconds(1999)), Ids());
  EXPECT_EQ(AskedAfter(milliseconds(1)), (Ids{3, 1}));
  EXPECT_EQ(fatal_, Status()) << "with a leader, member 1 will catch up";
  EXPECT_EQ(log_.Count(kNoHelper), 1);
  EXPECT_EQ(log_.Count("3: connection refused; 1: not now\""), 1);
}

TEST_F(StoreReplacementTest, OneRequestRunsAtATime) {
  Park();
  BeginTick();
  EXPECT_EQ(AskedAfter(seconds(2)), Ids{1});
}

TEST_F(StoreReplacementTest, NobodyIsAskedOnceAStoreIsOnItsWay) {
  Respond(StorePeers::kDown, StorePeers::kDown);
  Park();
  BeginTick();
  receiving_ = true;
  EXPECT_EQ(AskedAfter(), Ids{1});
  EXPECT_EQ(AskedAfter(seconds(2)), Ids());
  receiving_ = false;
  BeginTick();
  shared_.repair.Advance(RepairEvent::kStoreLoaded);
  EXPECT_EQ(AskedAfter(), Ids{1});
  EXPECT_EQ(AskedAfter(seconds(2)), Ids());
}

TEST_F(StoreReplacementTest, EachFurtherReplacementWaitsTwiceAsLongUpToAnHour) {
  Park();
  EXPECT_EQ(AskedAfter(), Ids{1});
  for (const int pause : {1, 2, 4, 8, 16, 32, 60, 60}) {
    SCOPED_TRACE(pause);
    InstallStore();
    Park();
    Tick();
    EXPECT_EQ(AskedAfter(minutes(pause) - milliseconds(1)), Ids());
    EXPECT_EQ(AskedAfter(milliseconds(1)), Ids{1});
  }
}

TEST_F(StoreReplacementTest, AStoreThatHasLastedAnHourIsReplacedAtOnce) {
  for (int repair = 0; repair < 2; ++repair) {
    Park();
    EXPECT_EQ(AskedAfter(), Ids{1});
    InstallStore();
    Tick();
    Tick(minutes(60));
  }
}

// ---- Falling back on the WAL

TEST_F(StoreReplacementTest, AMemberRestartsIfAPeerRunsEtcdAndNoOtherHelps) {
  Respond(kHttpNotFound, StorePeers::kDown);
  Park();
  Tick();
  EXPECT_TRUE(IsRestartNeeded(fatal_)) << fatal_;
}

TEST_F(StoreReplacementTest, WithoutALeaderAMemberRestartsOnlyIfAPeerIsBehind) {
  Elect(0);
  Respond(kHttpUnavailable, StorePeers::kDown);
  Park();
  Tick();
  EXPECT_EQ(fatal_, Status());
  Respond(kHttpConflict, StorePeers::kDown);
  Tick(seconds(2));
  EXPECT_TRUE(IsRestartNeeded(fatal_)) << fatal_;
}

// Startup has found the store faulty, and the member knows no leader.
class FaultAtStartTest : public StoreReplacementTest {
 protected:
  void SetUp() override { Elect(0); }
  void Start(std::function<Status()> reset_store = nullptr) {
    BootResult boot;
    boot.store_fault = DataLoss("a bad block");
    boot.reset_store = std::move(reset_store);
    repair_.emplace(with_others_, *this, stores_, boot);
    ASSERT_EQ(phase(), StorePhase::kParking);
    StopApplying();
  }
};

TEST_F(FaultAtStartTest, TheStoreIsMarkedOnlyOnceAPeerOffersAnother) {
  Respond(StorePeers::kDown, StorePeers::kDown);
  Start();
  EXPECT_EQ(AskedAfter(), (Ids{1, 3}));
  EXPECT_EQ(Marker(), "");
  Respond(StorePeers::kDown, kHttpOk);
  Tick(seconds(2));
  EXPECT_EQ(Marker(), "store a bad block");
  InstallStore();
  EXPECT_TRUE(KeepsTheFirstStore());
}

TEST_F(FaultAtStartTest, TheStoreIsMarkedOnceThereIsALeader) {
  Respond(StorePeers::kDown, StorePeers::kDown);
  Start();
  Elect(1);
  BeginTick();
  Tick();
  EXPECT_EQ(Marker(), "store a bad block");
}

TEST_F(FaultAtStartTest, AMemberWhoseWalCannotRebuildTheStoreWarnsAndWaits) {
  Respond(kHttpNotFound, kHttpNotFound);
  Start();
  Tick();
  Tick(seconds(2));
  EXPECT_EQ(fatal_, Status());
  EXPECT_EQ(Marker(), "");
  EXPECT_EQ(log_.Count("1: etcd cannot send a store; 3: etcd cannot send a store"), 1);
}

TEST_F(FaultAtStartTest, AMemberRestartsOnlyWithTheOldStoreMarkedAndAnEmptyOneInPlace) {
  Respond(kHttpNotFound, kHttpNotFound);
  int resets = 0;
  Start([&resets] { return ++resets == 1 ? Internal("EIO") : Status(); });
  Tick();
  EXPECT_EQ(Marker(), "store a bad block");
  EXPECT_EQ(resets, 0);
  Tick(seconds(2));
  EXPECT_EQ(resets, 1);
  EXPECT_EQ(fatal_, Status());

  BeginTick(seconds(2));
  DrainMailbox();
  others_.TakeStoreRequests();
  EXPECT_EQ(AskedAfter(seconds(2)), Ids()) << "the empty store is being created";
  EXPECT_EQ(resets, 2);
  EXPECT_TRUE(IsRestartNeeded(fatal_)) << fatal_;
}

}  // namespace
}  // namespace store_replacement
}  // namespace mainstay::member
