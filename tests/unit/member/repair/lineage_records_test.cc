// Tests how a member tells two processes of a peer apart, and what it records for the rules against
// a split.
#include <gmock/gmock.h>

#include "tests/unit/member/repair/lineage_fixture.h"

namespace mainstay::member {
namespace {

using absl::IsFailedPrecondition;
using absl::IsUnavailable;
using std::chrono::milliseconds;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

// ---- Two processes of one member

class SecondProcessTest : public LineageGuardTest {
 protected:
  SecondProcessTest() {
    Start({kOurs});
    servers_.connected = {1};
    second_.process = "second";
    EXPECT_EQ(Admit(first_), Status());
    Pass(1);
    EXPECT_TRUE(IsUnavailable(Admit(second_)));
  }
  // Lets the guard find `claim` at the member's address, without waiting for its next round.
  void FindAtTheAddress(const LineageClaim& claim) {
    servers_[1].claim = claim;
    Tick();
  }

  const LineageClaim first_ = ClaimOf(1, kOurs);
  LineageClaim second_ = first_;
};

TEST_F(SecondProcessTest, IsRefusedIfTheFirstRespondsAtTheAddress) {
  FindAtTheAddress(first_);
  EXPECT_TRUE(IsFailedPrecondition(Admit(second_)));
  EXPECT_EQ(Admit(first_), Status());
  EXPECT_THAT(Respond(1).copies, ElementsAre("second"));
  servers_.connected = {};
  EXPECT_EQ(Admit(second_), Status());
  EXPECT_THAT(Respond(1).copies, IsEmpty());
}

TEST_F(SecondProcessTest, IsTheRestartedMemberIfItRespondsThereItself) {
  FindAtTheAddress(second_);
  EXPECT_EQ(Admit(second_), Status());
  EXPECT_THAT(Respond(1).copies, IsEmpty());
  servers_.connected = {};
  ASSERT_EQ(Admit(first_), Status());
  EXPECT_THAT(Respond(1).copies, IsEmpty()) << "a replaced process is no copy";
}

TEST_F(SecondProcessTest, StaysUndecidedIfAnotherMemberRespondsThere) {
  FindAtTheAddress(ClaimOf(3, kOurs));
  EXPECT_TRUE(IsUnavailable(Admit(second_)));
}

TEST_F(SecondProcessTest, IsNoCopyOfAProcessOfAnotherLineage) {
  FindAtTheAddress(ClaimOf(1, kTheirs));
  EXPECT_THAT(Respond(1).copies, IsEmpty());
}

TEST_F(SecondProcessTest, IsNoCopyOfEtcd) {
  FindAtTheAddress(first_);
  ASSERT_EQ(AdmitEtcd(1), Status());
  EXPECT_THAT(Respond(1).copies, IsEmpty());
}

TEST_F(SecondProcessTest, IsCheckedAtOnceEvenIfTheAddressIsOnRecord) {
  guard_->OnServiceAt(UrlOfServer(1));
  testing::Wakeups timer(shared_.timer);
  ASSERT_TRUE(IsUnavailable(Admit(second_)));
  EXPECT_TRUE(timer.Take());
  FindAtTheAddress(first_);
  EXPECT_TRUE(IsFailedPrecondition(Admit(second_)));
}

TEST_F(SecondProcessTest, IsRefusedEvenIfItsMemberHasLeftTheList) {
  List({Served(2), Served(3)});
  FindAtTheAddress(first_);
  EXPECT_TRUE(IsFailedPrecondition(Admit(second_)));
}

// ---- The facts for the rules against a split

TEST_F(LineageGuardTest, AMemberOfTheFirstQuorumIsAFounderUntilItMoves) {
  StartNew();
  ASSERT_TRUE(guard_->MayPublish());
  guard_->BeforePublishEntry("of member 1");
  List({Served(1), Served(2), Initial(3)});
  guard_->BeforePublishEntry("of member 3");
  List({Served(1), Served(2), Served(3)});
  Pass(2);
  EXPECT_TRUE(OnDisk().founded);
  EXPECT_TRUE(ClaimFor(1).founded);
  EXPECT_THAT(OnDisk().served_at, ElementsAre("http://h2"));
  List({Served(1), MovedTo(6, Served(2)), Served(3)});
  Pass(1, /*ready=*/false);
  EXPECT_TRUE(guard_->HasFounded()) << "the list may come from the replay of the WAL";
  Pass(1);
  EXPECT_FALSE(OnDisk().founded);
  EXPECT_THAT(OnDisk().served_at, ElementsAre("http://h6"));
}

TEST_F(LineageGuardTest, TheLastMemberToPublishIsAFounderIfItCompletesTheFirstQuorum) {
  StartNew();
  ASSERT_TRUE(guard_->MayPublish());
  guard_->BeforePublishEntry("of member 1");
  List({Served(1), Served(2), Initial(3)});
  Pass(1);
  EXPECT_TRUE(OnDisk().founded);
}

class NoFounderTest : public LineageGuardTest {
 protected:
  bool IsFounderAfterPublishingIn(const MemberList& members, std::set<MemberId> removed = {}) {
    EXPECT_TRUE(guard_->MayPublish());
    Pass(1, /*ready=*/false);
    List(members, std::move(removed));
    Pass(1);
    return guard_->HasFounded();
  }
};

TEST_F(NoFounderTest, IsAMemberThatServesAfterTheFirstQuorum) {
  StartNew();
  EXPECT_FALSE(IsFounderAfterPublishingIn({Served(1), Served(2), Served(3)}));
}

TEST_F(NoFounderTest, IsAMemberThatServesAfterARemoval) {
  StartNew();
  EXPECT_FALSE(IsFounderAfterPublishingIn({Served(1), Served(2)}, {MemberId(3)}));
}

TEST_F(NoFounderTest, IsAnEmptiedMember) {
  StartNew();
  List({Served(1), Served(2), Initial(3)});
  EXPECT_FALSE(IsFounderAfterPublishingIn({Served(1), Served(2), Initial(3)}));
}

TEST_F(NoFounderTest, IsAMemberThatWasNotListedWhenItBeganToPublish) {
  List({Initial(1)});
  Start({kNewCluster});
  ASSERT_TRUE(guard_->MayPublish());
  List({Served(1), Added(2)});
  EXPECT_FALSE(IsFounderAfterPublishingIn({Served(1), Served(2)}));
}

TEST_F(NoFounderTest, IsAMemberThatJoins) {
  List({Served(1), Added(2)});
  Start({});
  EXPECT_FALSE(IsFounderAfterPublishingIn({Served(1), Served(2)}));
}

TEST_F(LineageGuardTest, AnAddressGoesOnRecordOnlyOnceItsMemberHasRespondedThere) {
  List({Served(1), Served(2), Served(3), Served(4), Served(5), Served(6), Served(7)});
  Start({kOurs});
  servers_.Run({1, 7}, {}, kOurs);
  servers_[3] = {};
  servers_[4].claim = ClaimOf(1, kOurs);
  servers_[5].claim = ClaimOf(5, kTheirs);
  servers_.connected = {1, 3, 4, 5, 6};
  Pass(2);
  for (uint64_t id = 1; id <= 7; ++id) {
    EXPECT_EQ(OnDisk().lineage.HasServedAt(UrlOfServer(id)), id == 1 || id == 3) << id;
  }
  EXPECT_EQ(servers_.Asked(1, transport::kProcessRoute), 1);
}

TEST_F(LineageGuardTest, ANewAddressIsCheckedEachSecondAndWhenTheMemberBecomesReady) {
  Start({kOurs});
  servers_.connected = {1, 2};
  const auto checks_after = [&](int millis, bool ready) {
    servers_.requests.clear();
    clock_.Advance(milliseconds(millis));
    Tick(ready);
    return servers_.requests.size();
  };
  EXPECT_EQ(checks_after(0, /*ready=*/false), 1u);
  EXPECT_EQ(checks_after(1, /*ready=*/false), 0u);
  EXPECT_EQ(checks_after(1, /*ready=*/true), 1u);
  EXPECT_EQ(checks_after(999, /*ready=*/true), 0u);
  EXPECT_EQ(checks_after(1, /*ready=*/true), 1u);
}

TEST_F(LineageGuardTest, NoAddressGoesOnRecordWithoutALineageId) {
  Start({});
  servers_.Run({1}, {}, {});
  servers_.connected = {1};
  Pass(1);
  EXPECT_EQ(servers_.Asked(1, transport::kProcessRoute), 0);
  LineageClaim second = ClaimOf(1, {});
  second.process = "second";
  ASSERT_TRUE(IsUnavailable(Admit(second)));
  Pass(1);
  EXPECT_TRUE(IsFailedPrecondition(Admit(second)));
  EXPECT_THAT(guard_->lineage().addresses, IsEmpty());
  EXPECT_FALSE(disk_.Exists(own_.member_dir + kLineageFile));
}

TEST_F(LineageGuardTest, ARemovedMemberKeepsTheAddressAtWhichItHasLastServed) {
  Start({kOurs});
  Pass(1);
  List({Served(1), Served(3)}, {kOwnId});
  Pass(1);
  EXPECT_THAT(OnDisk().served_at, ElementsAre("http://h2"));
}

TEST_F(LineageGuardTest, OnlyAResponseCarriesThePlaces) {
  Start({kOurs});
  shared_.places.Set({.config_index = Index(12)});
  EXPECT_EQ(Respond(1).places.config_index, Index(12));
  EXPECT_EQ(ClaimFor(1).places.config_index, Index(0));
}

TEST_F(LineageGuardTest, AResponseFromBeforeAMoveDoesNotPutAnAddressOnRecord) {
  Start({kOurs});
  servers_.Run({1}, {}, kOurs);
  servers_.connected = {1};
  guard_->Tick(clock_.Now(), /*ready=*/true);
  List({MovedTo(6, Served(1)), Served(2), Served(3)});
  Settle();
  EXPECT_THAT(guard_->lineage().addresses, IsEmpty());
}

TEST_F(LineageGuardTest, AddressesAreLearnedOnlyFromAdmittedPeersOfTheSameLineage) {
  Start({kOurs});
  const auto report = [&](uint64_t id, Lineage lineage) {
    lineage.RecordServiceAt(UrlOfServer(10 + id));
    return Admit(ClaimOf(id, lineage));
  };
  ASSERT_EQ(report(1, kOurs), Status());
  ASSERT_EQ(report(3, {}), Status());
  ASSERT_FALSE(report(4, kTheirs).ok());
  List({AsLearner(Served(1)), Served(2), AsLearner(Served(3))});
  Elect(2);
  ASSERT_FALSE(report(5, kOurs).ok());
  Pass(1);
  EXPECT_TRUE(guard_->lineage().HasServedAt("http://h11"));
  EXPECT_EQ(guard_->lineage().addresses.size(), 1u);
}

TEST_F(LineageGuardTest, TheLatestOutlivedLineagesAreRememberedAndSharedWithPeers) {
  Start({kOurs});
  EXPECT_FALSE(guard_->Outlives(100, /*serving=*/false));
  for (uint64_t id = 100; id <= 116; ++id) {
    EXPECT_TRUE(guard_->Outlives(id, /*serving=*/true));
    EXPECT_TRUE(guard_->Outlives(id, /*serving=*/true));
  }
  EXPECT_FALSE(guard_->Outlives(100, /*serving=*/false));
  EXPECT_TRUE(guard_->Outlives(101, /*serving=*/false));
  EXPECT_EQ(ClaimFor(1).outlived.size(), 16u);

  LineageClaim peer = ClaimOf(1, kTheirs);
  peer.outlived = {"0000000000000005"};
  ASSERT_FALSE(Admit(peer).ok());
  ASSERT_EQ(AdmitEtcd(3), Status());
  EXPECT_FALSE(guard_->Outlives(5, /*serving=*/false));
  peer.lineage = kOurs;
  ASSERT_EQ(Admit(peer), Status());
  EXPECT_TRUE(guard_->Outlives(5, /*serving=*/false));
  EXPECT_FALSE(guard_->Outlives(6, /*serving=*/false));
}

}  // namespace
}  // namespace mainstay::member
