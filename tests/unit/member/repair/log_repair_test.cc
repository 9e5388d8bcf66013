// Tests how a member finds out that it has lost its Raft log, and whom it answers until then.
#include "member/repair/log_repair.h"

#include <gmock/gmock.h>

#include "base/env/disk_errors.h"
#include "tests/unit/member/repair/repair_fixture.h"

namespace mainstay::member {
namespace {

using raft::MessageType;
using ::testing::HasSubstr;

class LogRepairTest : public RepairFixture {
 protected:
  LogRepairTest() {
    options_.name = "m2";
    options_.initial_cluster = {{"m2", {UrlOfServer(2)}}};
    servers_[1].members = {Served(1), Served(2), Served(3)};
  }
  void Start(const Status& fault = {}, const std::vector<std::string>& served_at = {}) {
    repair_.emplace(own_, fault, log_, served_at);
  }
  bool Admits(MessageType type, uint64_t from = 1, uint64_t log_term = 2, uint64_t term = 3) {
    raft::Message message;
    message.type = type;
    message.from = MemberId(from);
    message.term = Term(term);
    message.log_term = Term(log_term);
    return repair_->Admit(message);
  }
  // Returns true if member 1 is heard once this member has had the time to inquire.
  bool AdmitsAfterAnInquiry() {
    EXPECT_FALSE(Admits(MessageType::kHeartbeat));
    Settle();
    return Admits(MessageType::kHeartbeat);
  }
  void Tick() {
    repair_->Tick(clock_.Now());
    Settle();
  }
  bool IsMarked() { return disk_.Exists("/member/log.incomplete"); }
  double Incomplete() { return MetricValue(metrics_, "mainstay_log_incomplete"); }

  raft::InitialState log_;
  std::optional<LogRepair> repair_;
};

TEST_F(LogRepairTest, AnEmptyMemberHearsNoLeaderOrCandidateBeforeItHasItsMemberList) {
  servers_[1].members = {Served(1), Initial(2), Served(3)};
  Start();
  using enum MessageType;
  for (const MessageType type : {kVote, kPreVote, kApp, kHeartbeat}) {
    EXPECT_FALSE(Admits(type));
  }
  EXPECT_TRUE(Admits(kVoteResp));
  Settle();
  EXPECT_EQ(servers_.requests.size(), 1u);
  EXPECT_TRUE(Admits(kApp));
  EXPECT_FALSE(Admits(kApp, /*from=*/3));
  EXPECT_FALSE(IsMarked()) << "it has never served";
}

TEST_F(LogRepairTest, AMemberWithAnElectedLeadersEntryAsksNobody) {
  log_.compacted.term = Term(2);
  Start();
  EXPECT_TRUE(Admits(MessageType::kVote));
}

TEST_F(LogRepairTest, AnEmptiedMemberRecordsItsLossUntilItHasCaughtUp) {
  Start();
  EXPECT_TRUE(AdmitsAfterAnInquiry());
  Tick();
  EXPECT_TRUE(IsMarked());
  EXPECT_EQ(shared_.repair.log(), LogPhase::kMissing);
  shared_.repair.Advance(RepairEvent::kLogCaughtUp);
  FailWrites(true);
  Tick();
  EXPECT_EQ(Incomplete(), 1);
  FailWrites(false);
  repair_->Tick(clock_.Now());
  Tick();
  EXPECT_FALSE(IsMarked());
  EXPECT_EQ(Incomplete(), 0);
  EXPECT_EQ(shared_.repair.log(), LogPhase::kComplete);
}

TEST_F(LogRepairTest, AnEmptiedMemberThatCannotRecordItsLossStops) {
  Start();
  FailWrites(true);
  EXPECT_FALSE(AdmitsAfterAnInquiry());
  EXPECT_FALSE(fatal_.ok());
}

TEST_F(LogRepairTest, AFullPoolOnlyPostponesTheRecordOfTheLoss) {
  struct FullPool : WorkPool {
    bool TrySubmit(absl::AnyInvocable<void()>) override { return false; }
  } full;
  const Context busy{options_, clock_,  disk_,    random_,  metrics_, full,     full,
                     peers_,   shared_, mailbox_, cluster_, kOwnId,   "/member"};
  repair_.emplace(busy, Status(), log_, std::vector<std::string>());
  EXPECT_FALSE(AdmitsAfterAnInquiry());
  Settle();
  EXPECT_EQ(servers_.requests.size(), 2u);
  EXPECT_EQ(fatal_, Status());
}

TEST_F(LogRepairTest, AMemberThatBeginsToServeDuringTheInquiryHasLostNothing) {
  Start();
  ASSERT_FALSE(Admits(MessageType::kHeartbeat));
  shared_.applied_term = 2;
  Settle();
  EXPECT_FALSE(IsMarked());
}

TEST_F(LogRepairTest, ANewMemberFollowsTheFirstLeaderWithoutAsking) {
  Start();
  EXPECT_TRUE(Admits(MessageType::kVote, 1, /*log_term=*/1, /*term=*/2));
  EXPECT_TRUE(Admits(MessageType::kApp, 1, /*log_term=*/1, /*term=*/2));
  EXPECT_FALSE(Admits(MessageType::kApp, 1, /*log_term=*/1, /*term=*/3));
}

TEST_F(LogRepairTest, AMemberThatKnowsOfItsLossHelpsNobodyToBeginTheClusterAgain) {
  log_.compacted.term = Term(2);
  Start(DataLoss("a segment is missing"));
  EXPECT_TRUE(AdmitsAfterAnInquiry());
  EXPECT_FALSE(Admits(MessageType::kPreVote, 1, /*log_term=*/1));
}

TEST_F(LogRepairTest, AnotherListServesForASilentLeaderOnlyIfItShowsThisMembersService) {
  Start();
  servers_.Silence(1);
  servers_[3].members = {Served(1), Initial(2), Served(3)};
  EXPECT_FALSE(AdmitsAfterAnInquiry());
  servers_[3].members[1] = Served(2);
  EXPECT_TRUE(AdmitsAfterAnInquiry());
}

TEST_F(LogRepairTest, AMemberThatHasJoinedAsNewAsksNobody) {
  options_.join = JoinedCluster{kSharedClusterId, kOwnId, {{kOwnId, {UrlOfServer(2)}}}};
  Start();
  EXPECT_TRUE(Admits(MessageType::kApp));
}

TEST_F(LogRepairTest, TheOldHostOfAMovedMemberStopsEvenIfItHasJoined) {
  options_.initial_cluster.clear();
  options_.join = JoinedCluster{kSharedClusterId, kOwnId, {{kOwnId, {UrlOfServer(2)}}}, true};
  Start();
  servers_[1].members[1] = MovedTo(6, Served(2));
  EXPECT_FALSE(AdmitsAfterAnInquiry());
  EXPECT_THAT(std::string(Message(fatal_)), HasSubstr("has moved to http://h6"));
  EXPECT_TRUE(IsMarked());
}

TEST_F(LogRepairTest, AMoveThatShowsOnlyAfterCatchingUpStopsTheOldHost) {
  Start();
  ASSERT_TRUE(AdmitsAfterAnInquiry());
  List({Served(1), MovedTo(6, Served(2))});
  shared_.repair.Advance(RepairEvent::kLogCaughtUp);
  Tick();
  EXPECT_FALSE(fatal_.ok());
  EXPECT_TRUE(IsMarked());
}

TEST_F(LogRepairTest, AMemberThatHasNeverServedHasNoOldHost) {
  Start();
  servers_[1].members[1] = MovedTo(6, Initial(2));
  EXPECT_TRUE(AdmitsAfterAnInquiry());
}

TEST_F(LogRepairTest, AMemberThatWasRemovedWhileItCaughtUpHasNotMoved) {
  Start();
  ASSERT_TRUE(AdmitsAfterAnInquiry());
  List({Served(1), Served(3)}, {kOwnId});
  shared_.repair.Advance(RepairEvent::kLogCaughtUp);
  Tick();
  EXPECT_EQ(fatal_, Status());
  EXPECT_FALSE(IsMarked());
}

TEST_F(LogRepairTest, AMovedMemberWithOutdatedFlagsKnowsItsAddressFromItsDirectory) {
  Start(DataLoss("a segment is missing"), /*served_at=*/{UrlOfServer(6)});
  servers_[1].members[1] = MovedTo(6, Served(2));
  EXPECT_TRUE(AdmitsAfterAnInquiry());
}

TEST_F(LogRepairTest, ADirectoryWithoutFlagsMayHaveBeenCarriedAnywhere) {
  options_.initial_cluster.clear();
  Start(DataLoss("a segment is missing"), /*served_at=*/{UrlOfServer(6)});
  EXPECT_TRUE(AdmitsAfterAnInquiry());
}

TEST_F(LogRepairTest, OnlyAnOutdatedDirectoryIsRepairedWithoutTheOperator) {
  Start();
  const auto advice = [&](raft::Conflict conflict) {
    const Status status = repair_->OnConflict(conflict);
    EXPECT_FALSE(IsRestartNeeded(status) || IsMarked());
    return std::string(Message(status));
  };
  EXPECT_THAT(advice(raft::Conflict::kLeaderLacksPlaces), HasSubstr("member remove 2"));
  EXPECT_THAT(advice(raft::Conflict::kTwoLeaders), HasSubstr("leads the same term"));
  EXPECT_THAT(advice(raft::Conflict::kHistoryDiffers), HasSubstr("recover-quorum"));
  FailWrites(true);
  EXPECT_THAT(advice(raft::Conflict::kLogIsOlder), HasSubstr("Do not restart it"));
  FailWrites(false);
  EXPECT_TRUE(IsRestartNeeded(repair_->OnConflict(raft::Conflict::kLogIsOlder)));
  EXPECT_TRUE(IsMarked());
}

}  // namespace
}  // namespace mainstay::member
