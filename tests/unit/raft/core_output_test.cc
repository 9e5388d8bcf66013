// Tests what the Raft core hands to its driver: syncs, merged and forwarded messages, entries that
// are read back from the WAL, and the status.
#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {
namespace core_output {

using enum MessageType;
using Harness = CoreHarness;

// Delivers `requests` as one batch, and returns the responses.
std::vector<Message> ResponsesTo(const std::vector<Message>& requests) {
  Harness member({});
  for (const Message& request : requests) {
    member.core().Step(request);
  }
  member.Settle();
  return member.messages;
}

TEST(MergedResponseTest, AcknowledgmentsForDifferentTermsOrLeadersStayApart) {
  const Message first = Harness::Append(2, 1, Id(0, 0), {1, 1, 1}, 0);
  const auto terms = ResponsesTo({first, Harness::Append(2, 2, Id(1, 1), {2}, 0)});
  EXPECT_EQ(terms.at(0).index, Index(3));
  EXPECT_EQ(terms.at(1).index, Index(2));
  const auto leaders = ResponsesTo({first, Harness::Append(3, 1, Id(1, 1), {}, 0)});
  EXPECT_EQ(leaders.at(0).to, MemberId(2));
  EXPECT_EQ(leaders.at(1).to, MemberId(3));
}

TEST(MergedResponseTest, AVoteDoesNotStandForAnAcknowledgment) {
  const auto responses =
      ResponsesTo({Harness::VoteRequest(2, 1, Id(0, 0)), Harness::Append(2, 1, Id(0, 0), {1}, 0)});
  EXPECT_EQ(responses.at(0).type, kVoteResp);
  EXPECT_EQ(responses.at(1).type, kAppResp);
}

TEST(MergedResponseTest, EachDirectoryOfACandidateGetsItsOwnPreVote) {
  std::vector<Message> requests(2, Harness::VoteRequest(2, 1, Id(0, 0), /*pre_vote=*/true));
  requests[0].directory.id = 21;
  requests[1].directory.id = 22;
  const auto responses = ResponsesTo(requests);
  EXPECT_EQ(responses.at(0).to_directory, 21u);
  EXPECT_EQ(responses.at(1).to_directory, 22u);
}

TEST(MergedResponseTest, ReportsTheNewestStanding) {
  Harness member({.log = {1}, .term = 1, .commit = 1, .options = {.directory = 11}});
  member.auto_persist = false;
  member.Step(Harness::Append(2, 1, Id(1, 1), {1}, 1));
  ASSERT_TRUE(
      member.core().ApplyConfChange(Index(1), ChangeOfPlaces({{{MemberId(1), {11}}}})).ok());
  member.Step(Harness::Append(2, 1, Id(1, 1), {1}, 1));
  member.PersistOne();
  ASSERT_EQ(member.messages.size(), 1u);
  EXPECT_EQ(member.messages[0].directory.standing, Standing::kPlaced);
}

TEST(ForwardingTest, AFollowerPassesOnRequestsUnlessTheyComeFromItsLeaderOrItHasNone) {
  for (const MessageType type : {kProp, kReadIndex, kTransferLeader}) {
    Harness member({.term = 1});
    const Term term(type == kTransferLeader ? 1 : 0);
    Message request = Harness::Reply(type, 3, term);
    request.entries = {{.data = Buffer::Static("request")}};
    member.Step(request);
    EXPECT_TRUE(member.messages.empty());
    member.Step(Harness::Reply(kHeartbeat, 2, Term(1)));
    member.Step(Harness::Reply(type, 2, term));
    EXPECT_TRUE(member.Sent(type).empty());
    member.Step(request);
    request.to = MemberId(2);
    EXPECT_EQ(member.Sent(type), std::vector{request});
  }
}

TEST(CoreOutputTest, TheSenderOfASnapshotIsTheLeader) {
  Harness member({});
  member.Campaign();
  member.Step(Harness::SnapshotUpTo(Id(1, 9), {MemberId(1), MemberId(2)}));
  EXPECT_EQ(member.core().leader(), MemberId(2));
}

TEST(CoreOutputTest, AVoteOrASnapshotNeedsASyncEvenInAnUnchangedTerm) {
  for (const Message& message : {Harness::VoteRequest(2, 1, Id(0, 0)),
                                 Harness::SnapshotUpTo(Id(1, 9), {MemberId(1), MemberId(2)})}) {
    Harness member({.term = 1});
    member.core().Step(message);
    const Output out = member.core().TakeOutput();
    EXPECT_TRUE(out.must_sync);
    EXPECT_TRUE(out.messages.empty());
  }
}

TEST(CoreOutputTest, AConflictAloneIsWork) {
  Harness leader({});
  leader.Lead();
  leader.core().Step(Harness::Reply(kHeartbeat, 2, Term(1)));
  EXPECT_TRUE(leader.core().HasOutput());
}

TEST(CoreOutputTest, ACommitIndexIsWorkEvenIfNothingCanBeApplied) {
  Harness member({.term = 1});
  member.auto_persist = false;
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  member.core().ReportApplied(Id(1, 1), Term(1));
  EXPECT_TRUE(member.core().HasOutput());
  EXPECT_EQ(member.core().TakeOutput().hard_state.value().commit, Index(1));
}

TEST(CoreOutputTest, ASnapshotRequestIsWorkEvenIfItsPeerHasLeft) {
  Harness leader({.options = {.tail_bytes_max = 1}});
  leader.Lead();
  leader.Propose("data");
  leader.Step(Harness::Acknowledge(2, Term(1), 2));
  leader.Step(Harness::Acknowledge(3, Term(1), 1));
  leader.core().LogRead(leader.log_requests.at(0), {});
  const ConfChange removal{.type = ConfChangeType::kRemoveNode, .node_id = MemberId(3)};
  ASSERT_TRUE(leader.core().ApplyConfChange(Index(2), removal).ok());
  const bool announced = leader.core().HasOutput();
  EXPECT_EQ(announced, !leader.core().TakeOutput().snapshot_requests.empty());
}

TEST(ReportAppliedTest, OnlyANewCommitFromALaterTermMakesAMemberForgetItsLeader) {
  const auto leader_after = [](uint64_t index, uint64_t term) {
    Harness member({});
    member.Step(Harness::Append(2, 2, Id(0, 0), {1, 1, 1}, 2));
    member.core().ReportApplied(Id(1, index), Term(term));
    EXPECT_EQ(member.core().commit_index(), Index(std::max<uint64_t>(index, 2)));
    return member.core().leader();
  };
  EXPECT_EQ(leader_after(/*index=*/1, /*term=*/3), MemberId(2));
  EXPECT_EQ(leader_after(/*index=*/2, /*term=*/3), MemberId(2));
  EXPECT_EQ(leader_after(/*index=*/3, /*term=*/1), MemberId(2));
  EXPECT_EQ(leader_after(/*index=*/3, /*term=*/2), MemberId(2));
  EXPECT_EQ(leader_after(/*index=*/3, /*term=*/3), kNoMember);
}

// The member has eight committed entries to apply, and must read the first ones from its WAL.
class ReadBackTest : public testing::Test {
 protected:
  void DeliverFirstThree() {
    member_.core().LogRead({.reader = MemberId(1), .first = Index(1), .end = Index(8)},
                           {{Term(1), Index(1)}, {Term(1), Index(2)}, {Term(1), Index(3)}});
  }
  void AdoptStoreAt2() {
    member_.core().AdoptStore({{.voters = {MemberId(1)}}, Index(2), Term(1)});
    member_.core().AppliedTo(Index(2));
  }

  Harness member_{{.log = std::vector<uint64_t>(8, 1),
                   .term = 1,
                   .commit = 8,
                   .options = {.tail_bytes_max = 1, .apply_bytes_max = 3 * Entry::kOverheadBytes}}};
};

TEST_F(ReadBackTest, OnlyOneReadIsOutstanding) {
  EXPECT_EQ(member_.core().TakeOutput().log_requests.size(), 1u);
  EXPECT_TRUE(member_.core().TakeOutput().log_requests.empty());
}

TEST_F(ReadBackTest, EntriesThatWereNotRequestedAreDropped) {
  DeliverFirstThree();
  member_.Settle();
  EXPECT_TRUE(member_.committed.empty());
}

TEST_F(ReadBackTest, AStoreThatIsAdoptedDuringTheReadCausesAnotherRead) {
  member_.Settle();
  AdoptStoreAt2();
  DeliverFirstThree();
  member_.Settle();
  EXPECT_TRUE(member_.committed.empty());
  EXPECT_EQ(member_.log_requests.at(1).first, Index(3));
}

TEST_F(ReadBackTest, AStoreThatIsAdoptedAfterTheReadGetsOnlyTheEntriesThatItLacks) {
  member_.Settle();
  DeliverFirstThree();
  AdoptStoreAt2();
  member_.Settle();
  ASSERT_EQ(member_.committed.size(), 1u);
  EXPECT_EQ(member_.committed[0].index, Index(3));
  EXPECT_EQ(member_.core().config_index(), Index(2));
}

TEST(PeerActivityTest, TheLeaderAndTheHoldersThatHaveRespondedAreActive) {
  Harness leader({.learners = {4}, .places = {{{MemberId(2), {22}}, {MemberId(3), {33}}}}});
  leader.Lead();
  for (const uint64_t from : {2u, 3u}) {
    Message response = Harness::Reply(kHeartbeatResp, from, Term(1));
    response.directory.id = 22;
    leader.Step(response);
  }
  std::vector<bool> active;
  for (const PeerStatus& peer : leader.core().GetStatus().peers) {
    active.push_back(peer.recent_active);
  }
  EXPECT_EQ(active, (std::vector{true, true, false, false}));
}

}  // namespace core_output
}  // namespace
}  // namespace mainstay::raft
