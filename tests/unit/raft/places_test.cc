// Tests each rule of src/raft/places.cc on member 1. Member N's original directory has the ID N.
// tests/property/raft tests the rules together.
#include "raft/places.h"

#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {

constexpr MemberId kJudge{1}, kJudged{2};

// Returns the state of member 1, which has recorded `place` for member 2 at index 10.
PlaceState Recording(Place place) {
  return {{1, Standing::kPlaced, Index(10)}, {{{kJudge, {1}}, {kJudged, place}}}, Index(10)};
}

MemberId DisputerOf(Directory judged, const PlaceState& judge) {
  return FindDisputer({{kJudge, judge}, {kJudged, {.directory = judged}}}, kJudged);
}

TEST(PlaceStateTest, OnlyTheRecordedDirectoryIsUndisputed) {
  EXPECT_EQ(DisputerOf({2}, Recording({2})), kNoMember);
  EXPECT_EQ(DisputerOf({99}, Recording({2})), kJudge);
  EXPECT_EQ(DisputerOf({99}, Recording({99, /*reserved=*/true})), kJudge);
}

TEST(PlaceStateTest, AMemberThatTellsNothingCountsAndHasNoRecord) {
  EXPECT_EQ(DisputerOf(Directory(), Recording({2})), kNoMember);
  EXPECT_EQ(DisputerOf({99}, PlaceState()), kNoMember);
}

TEST(PlaceStateTest, AMemberThatLagsDisputesAFormerHolderButNotANewOne) {
  EXPECT_EQ(DisputerOf({99, Standing::kPlaced, Index(11)}, Recording({2})), kNoMember);
  EXPECT_EQ(DisputerOf({99, Standing::kPlaced, Index(9)}, Recording({2})), kJudge);
}

TEST(PlaceStateTest, SurvivesTheConversionToJson) {
  const PlaceState state = Recording({UINT64_MAX, /*reserved=*/true});
  EXPECT_EQ(PlaceStateFromJson(PlaceStateToJson(state)), state);
  EXPECT_EQ(PlaceStateFromJson(PlaceStateToJson({})), PlaceState());
  EXPECT_EQ(PlaceStateFromJson(""), std::nullopt);
}

class PlacesTest : public testing::Test {
 protected:
  using enum MessageType;
  using enum Standing;
  static constexpr DirectoryId kNew = 99;
  static constexpr Directory kEtcd{}, kSecond{2, kPlaced}, kThird{3, kPlaced};
  static constexpr Directory kEmptied{kNew, kRecovering}, kUnaware{kNew, kUnrecorded};

  // Returns a setup in which the original directories hold all places.
  static CoreSetup Placed(const std::vector<uint64_t>& voters = {1, 2, 3}, DirectoryId own = 1) {
    CoreSetup setup{.voters = voters, .options = {.directory = own}};
    for (const uint64_t id : voters) {
      setup.places.members[MemberId(id)] = {id};
    }
    return setup;
  }

  CoreHarness& Start(const CoreSetup& setup) { return member_.emplace(setup); }
  Core& core() { return member_->core(); }
  Index last() { return core().GetStatus().last.index; }
  Place PlaceOf(uint64_t id) { return core().GetStatus().conf_state.places.members[MemberId(id)]; }

  void Receive(Message message, Directory directory) {
    message.directory = directory;
    member_->Step(std::move(message));
  }
  // Lets member `from` acknowledge the whole log. Returns true if all of that is then committed.
  bool Acknowledge(uint64_t from, Directory directory) {
    const Index index = last();
    Receive(CoreHarness::Acknowledge(from, core().term(), index.value()), directory);
    return core().commit_index() == index;
  }
  bool GrantsVoteTo(Directory directory, EntryId last = {}, uint64_t from = 2) {
    Receive(CoreHarness::VoteRequest(from, core().term().value() + 1, last), directory);
    const Message response = member_->Sent(kVoteResp).at(0);
    EXPECT_EQ(response.to_directory, directory.id);
    return !response.reject;
  }
  bool WinsPreVoteWith(Directory directory, DirectoryId to_directory = 1) {
    core().Campaign();
    Message grant = CoreHarness::Reply(kPreVoteResp, 2, core().term().Next());
    grant.to_directory = to_directory;
    Receive(grant, directory);
    return core().role() == Role::kCandidate;
  }
  // Lets member 2, as the leader, append and commit a change that gives member 1 `place`.
  void ReceivePlace(Place place) {
    Message append = CoreHarness::Append(2, 1, core().GetStatus().last, {1}, last().value() + 1);
    append.entries[0].type = EntryType::kConfChange;
    append.entries[0].data = EncodeConfChange(ChangeOfPlaces({{{MemberId(1), place}}}));
    Receive(append, kSecond);
  }
  Standing OwnStanding() {
    Receive(CoreHarness::Reply(kHeartbeat, 2, Term(1)), kSecond);
    return member_->Sent(kHeartbeatResp).at(0).directory.standing;
  }
  void ProposeChange(ConfChangeType type, uint64_t id) {
    core().Propose(
        {{EntryType::kConfChange, EncodeConfChange({.type = type, .node_id = MemberId(id)})}});
    member_->Settle();
  }

  std::optional<CoreHarness> member_;
};

TEST_F(PlacesTest, OneEntryRecordsTheDirectoriesThatHaveLostNothing) {
  Start({.options = {.directory = 1}}).Lead();
  EXPECT_FALSE(Acknowledge(3, kEmptied));
  EXPECT_TRUE(Acknowledge(2, {2, kUnrecorded}));
  EXPECT_TRUE(Acknowledge(2, {2, kUnrecorded}));
  EXPECT_EQ(PlaceOf(1), Place{1});
  EXPECT_EQ(PlaceOf(2), Place{2});
  EXPECT_TRUE(PlaceOf(3).reserved);
}

TEST_F(PlacesTest, EtcdMembersCountAndHaveNoPlace) {
  Start({.options = {.directory = 1}}).Lead();
  EXPECT_TRUE(Acknowledge(2, kEtcd));
  EXPECT_EQ(last(), Index(1));
  Start(Placed()).Lead();
  EXPECT_TRUE(Acknowledge(2, kEtcd));
  EXPECT_TRUE(Acknowledge(2, kEtcd));
  EXPECT_EQ(PlaceOf(2), Place{});
}

TEST_F(PlacesTest, ANewDirectoryCountsAfterCatchingUpAndTwoEntries) {
  Start(Placed()).Lead();
  Acknowledge(3, kThird);
  Receive(CoreHarness::Reply(kHeartbeatResp, 2, Term(1)), kEmptied);
  EXPECT_EQ(last(), Index(1));
  Acknowledge(2, kEmptied);
  for (const bool reserved : {true, false}) {
    EXPECT_FALSE(Acknowledge(2, kEmptied));
    EXPECT_TRUE(Acknowledge(3, kThird));
    EXPECT_EQ(PlaceOf(2), (Place{kNew, reserved}));
    EXPECT_FALSE(core().Counts(MemberId(2), kSecond));
    // A reserved place counts only if the directory knows a later configuration.
    EXPECT_EQ(core().Counts(MemberId(2), {kNew, kPlaced, Index(2)}), !reserved);
    EXPECT_TRUE(core().Counts(MemberId(2), {kNew, kPlaced, Index(3)}));
  }
  member_->Propose("x");
  EXPECT_TRUE(Acknowledge(2, kEmptied));
}

TEST_F(PlacesTest, AnotherDirectoryIsIgnoredUntilTheHolderFallsSilent) {
  Start(Placed()).Lead();
  Acknowledge(2, kSecond);
  for (const uint64_t match : {1u, 1u, 0u}) {
    Receive(CoreHarness::Reply(kHeartbeatResp, 2, Term(1)), kEmptied);
    EXPECT_EQ(core().GetStatus().peers.at(1).match, Index(match));
    Acknowledge(3, kThird);
    member_->Tick(CoreOptions().election_ticks);
  }
}

TEST_F(PlacesTest, AnotherDirectoryNeitherConfirmsNorSucceedsTheLeader) {
  Start(Placed()).Lead();
  Acknowledge(3, kThird);
  member_->Tick(CoreOptions().election_ticks);
  core().ReadIndex(1);
  member_->Settle();
  Message response = CoreHarness::Reply(kHeartbeatResp, 2, Term(1));
  response.context = member_->Sent(kHeartbeat).back().context;
  Receive(response, kUnaware);
  EXPECT_TRUE(member_->reads.empty());
  core().TransferLeader(MemberId(2));
  EXPECT_EQ(core().GetStatus().transferee, kNoMember);
  member_->Tick(CoreOptions().election_ticks);
  EXPECT_EQ(core().role(), Role::kFollower);
}

TEST_F(PlacesTest, AVoteCountsOnlyFromTheHolderAndForTheDirectoryThatAsked) {
  Start(Placed());
  EXPECT_FALSE(WinsPreVoteWith(kUnaware));
  EXPECT_FALSE(WinsPreVoteWith(kSecond, /*to_directory=*/kNew));
  EXPECT_TRUE(WinsPreVoteWith(kSecond));
}

TEST_F(PlacesTest, AnotherDirectoryGetsAVoteOnlyIfItSaysThatItIsPlaced) {
  Start(Placed());
  EXPECT_FALSE(GrantsVoteTo(kUnaware));
  EXPECT_TRUE(GrantsVoteTo({kNew, kPlaced}));
}

TEST_F(PlacesTest, AnotherDirectoryIsFollowedOnlyIfItSaysThatItIsPlaced) {
  Start(Placed());
  Receive(CoreHarness::Reply(kHeartbeat, 2, Term(5)), kUnaware);
  EXPECT_NE(core().term(), Term(5));
  Receive(CoreHarness::Reply(kHeartbeat, 2, Term(5)), {kNew, kPlaced});
  EXPECT_EQ(core().term(), Term(5));
}

TEST_F(PlacesTest, ARecoveringMemberNeitherCampaignsNorHelpsEtcd) {
  Start({.options = {.directory = kNew}}).core().BeginRecovery();
  member_->Tick(100);
  Receive(CoreHarness::Append(2, 1, {}, {1}, 0), kEtcd);
  EXPECT_TRUE(member_->messages.empty());
  core().Step(CoreHarness::Reply(kHeartbeat, 2, Term(1)));
  EXPECT_EQ(core().TakeOutput().conflict, Conflict::kLeaderLacksPlaces);
  EXPECT_FALSE(GrantsVoteTo(kEtcd));
  EXPECT_TRUE(GrantsVoteTo(kSecond));
}

TEST_F(PlacesTest, TheStandingFollowsTheAppliedEntries) {
  Start(Placed({1, 2, 3}, kNew)).core().BeginRecovery();
  ReceivePlace({kNew, true});
  EXPECT_TRUE(core().recovering());
  ReceivePlace({kNew});
  EXPECT_EQ(OwnStanding(), kPlaced);
  Message request = CoreHarness::Reply(kPreVote, 2, Term(9));
  request.context = Buffer::Static(kCampaignTransfer);
  request.to_directory = 1;
  for (const Index as_of : {Index(1), Index(99)}) {  // Only a newer configuration shows a loss.
    request.directory = {2, kPlaced, as_of};
    core().Step(request);
    EXPECT_EQ(core().TakeOutput().conflict.has_value(), as_of == Index(99));
  }
}

TEST_F(PlacesTest, TheCommitIndexForAnotherDirectoryIsIgnored) {
  Start({.log = {1}, .term = 1, .options = {.directory = kNew}});
  Message heartbeat = CoreHarness::Reply(kHeartbeat, 2, Term(1));
  heartbeat.commit = Index(1);
  for (const DirectoryId to : {DirectoryId{1}, kNew}) {
    heartbeat.to_directory = to;
    Receive(heartbeat, kSecond);
    EXPECT_EQ(core().commit_index(), Index(to == kNew ? 1 : 0));
  }
}

TEST_F(PlacesTest, ADisplacedMemberLeadsOnlyIfItIsTheOnlyVoter) {
  Start(Placed()).Lead();
  ASSERT_TRUE(
      core().ApplyConfChange(Index(1), ChangeOfPlaces({{{MemberId(1), {kNew, true}}}})).ok());
  core().Campaign();
  EXPECT_EQ(core().role(), Role::kFollower);
  Start(Placed({1}, kNew)).Lead();
  EXPECT_EQ(PlaceOf(1), Place{kNew});
}

TEST_F(PlacesTest, TwoVotersHaveNoQuorumAfterOneHasLostItsDirectory) {
  Start(Placed({1, 2}));
  EXPECT_FALSE(WinsPreVoteWith(kEmptied));
  EXPECT_FALSE(WinsPreVoteWith(kUnaware));

  Start(Placed({1, 2})).Lead();
  EXPECT_FALSE(Acknowledge(2, kEmptied));
  member_->Tick(2 * CoreOptions().election_ticks);
  EXPECT_NE(core().role(), Role::kLeader);
  EXPECT_EQ(PlaceOf(2), Place{2});
}

TEST_F(PlacesTest, ASecondVoterMayChangeItsDirectoryUntilItHasServed) {
  bool served = false;
  Start({.voters = {1, 2},
         .options = {.directory = 1, .has_served = [&served](MemberId) { return served; }}})
      .Lead();
  for (const DirectoryId attempt : {DirectoryId{2}, kNew}) {
    member_->Propose("x");
    EXPECT_TRUE(Acknowledge(2, {attempt, kUnrecorded}));
    EXPECT_TRUE(Acknowledge(2, {attempt, kUnrecorded}));
    EXPECT_EQ(PlaceOf(2), Place{});
  }
  served = true;
  Acknowledge(2, kUnaware);
  EXPECT_TRUE(Acknowledge(2, kUnaware));
  EXPECT_EQ(PlaceOf(2), Place{kNew});
}

TEST_F(PlacesTest, AThirdVoterIsRecordedBeforeItHasServed) {
  Start({.options = {.directory = 1, .has_served = [](MemberId) { return false; }}}).Lead();
  Acknowledge(3, {3, kUnrecorded});
  EXPECT_TRUE(Acknowledge(3, {3, kUnrecorded}));
  EXPECT_EQ(PlaceOf(3), Place{3});
}

TEST_F(PlacesTest, TheVotersDoNotChangeIfTheHoldersWouldBeNoMajority) {
  for (const auto& [type, id] :
       {std::pair(ConfChangeType::kRemoveNode, 3u), std::pair(ConfChangeType::kAddNode, 4u)}) {
    Start(Placed()).Lead();
    Receive(CoreHarness::Reply(kHeartbeatResp, 2, Term(1)), kEmptied);
    ProposeChange(type, id);
    Acknowledge(3, kThird);
    EXPECT_EQ(core().GetStatus().conf_state.voters.size(), 3u);
  }
}

TEST(PlacesJsonTest, TheKeyPairedOfRelease040IsIgnored) {
  const Places expected{{{MemberId(1), {7}}, {MemberId(2), {8, true}}}};
  EXPECT_EQ(
      PlacesFromJson(R"({"paired":true,"places":[{"member":1,"directory":7,"reserved":false},)"
                     R"({"member":2,"directory":8,"reserved":true}]})"),
      expected);
}

TEST(PlaceStateTest, NobodyDisputesAMemberThatIsNoVoter) {
  EXPECT_EQ(FindDisputer({{kJudge, Recording({2, /*reserved=*/true})}}, kJudged), kNoMember);
}

TEST(PlaceStateTest, JsonWithAnUnknownStandingOrAWrongTypeIsMalformed) {
  EXPECT_NE(PlaceStateFromJson(R"({"standing":2,"places":[]})"), std::nullopt);
  EXPECT_EQ(PlaceStateFromJson(R"({"standing":3,"places":[]})"), std::nullopt);
  EXPECT_EQ(PlaceStateFromJson(R"({"as_of":[],"places":[]})"), std::nullopt);
}

TEST(PlaceStateTest, AnotherDirectoryIsRecoveringUnlessItBelongsToTheOnlyVoter) {
  const ConfState config{{kJudge}, {kJudged}, Recording({2}).places};
  EXPECT_EQ(DescribeDirectory(config, Index(10), kJudge, 99, false), Directory{99});
  EXPECT_EQ(DescribeDirectory(config, Index(10), kJudged, 99, false),
            (Directory{99, Standing::kRecovering}));
}

TEST_F(PlacesTest, ALeaderThatBeginsARecoveryStepsDown) {
  Start(Placed()).Lead();
  core().BeginRecovery();
  EXPECT_EQ(core().role(), Role::kFollower);
}

TEST_F(PlacesTest, AnAppendWithoutADirectoryDoesNotStopARecoveringMember) {
  Start({.options = {.directory = kNew}}).core().BeginRecovery();
  core().Step(CoreHarness::Append(2, 1, {}, {1}, 0));
  EXPECT_EQ(core().TakeOutput().conflict, std::nullopt);
}

TEST_F(PlacesTest, ARecoveryLastsUntilTheStoreHasAppliedThePlace) {
  Start(Placed({1, 2, 3}, kNew)).auto_apply = false;
  core().BeginRecovery();
  ReceivePlace({kNew, true});
  ReceivePlace({kNew});
  ASSERT_TRUE(core().ApplyConfChange(Index(2), *DecodeChangeOf(member_->committed.at(1))).ok());
  core().AppliedTo(Index(1));
  EXPECT_TRUE(core().recovering());
  core().AppliedTo(Index(2));
  EXPECT_FALSE(core().recovering());
}

TEST_F(PlacesTest, AVoteRequestStopsOnlyAMemberThatHasCertainlyLostItsPlace) {
  // The member's configuration has the index 0.
  const auto stops = [this](DirectoryId named, uint64_t as_of) {
    Message request = CoreHarness::VoteRequest(2, 9, {});
    request.context = Buffer::Static(kCampaignTransfer);
    request.directory = {2, kPlaced, Index(as_of)};
    request.to_directory = named;
    core().Step(request);
    return core().TakeOutput().conflict.has_value();
  };
  Start(Placed());
  EXPECT_FALSE(stops(0, 5)) << "the request names no directory";
  EXPECT_FALSE(stops(1, 5)) << "the request names this directory";
  EXPECT_FALSE(stops(kNew, 0)) << "the candidate knows no more than this member";
  EXPECT_TRUE(stops(kNew, 5));
  Start(Placed({1, 2, 3}, kNew));
  EXPECT_TRUE(stops(1, 0)) << "the member's own record agrees";
  core().BeginRecovery();
  EXPECT_FALSE(stops(1, 5)) << "the member knows of its loss";
  Start({.options = {.directory = 1}});
  EXPECT_FALSE(stops(kNew, 5)) << "the member has no record";
  Start(Placed({1, 2, 3}, kNew)).auto_apply = false;
  ReceivePlace({kNew, true});
  EXPECT_FALSE(stops(1, 5)) << "the member's record is about to change";
}

TEST_F(PlacesTest, TheHolderGetsAVoteBeforeItKnowsThatItIsPlaced) {
  Start(Placed());
  EXPECT_TRUE(GrantsVoteTo({2, kUnrecorded}));
}

TEST_F(PlacesTest, AHeartbeatNamesTheDirectoryThatHasAcknowledgedItsCommitIndex) {
  Start(Placed()).Lead();
  Acknowledge(2, kSecond);
  member_->Tick();
  EXPECT_EQ(member_->Sent(kHeartbeat).at(0).to_directory, kSecond.id);
}

TEST_F(PlacesTest, TheCommitIndexIsTrustedIfEitherSideHasNoDirectory) {
  for (const auto& [own, leader] : {std::pair(kNew, kEtcd), std::pair(DirectoryId{0}, kSecond)}) {
    Start({.log = {1}, .term = 1, .options = {.directory = own}});
    Message heartbeat = CoreHarness::Reply(kHeartbeat, 2, Term(1));
    heartbeat.commit = Index(1);
    heartbeat.to_directory = 1;
    Receive(heartbeat, leader);
    EXPECT_EQ(core().commit_index(), Index(1));
  }
}

TEST_F(PlacesTest, TheFirstResponseOfADirectoryAnswersTheProbeThatWasSent) {
  Start({.log = {1, 1}, .term = 1, .options = {.directory = 1}}).Lead();
  Message rejection = CoreHarness::Acknowledge(2, Term(2), 2);
  rejection.reject = true;
  Receive(rejection, kSecond);
  EXPECT_EQ(member_->Sent(kApp).back().entries.size(), 3u);
}

TEST_F(PlacesTest, ADirectoryWithoutThePlaceDoesNotKeepOutTheNextOne) {
  Start(Placed()).Lead();
  Acknowledge(2, kEmptied);
  Receive(CoreHarness::Reply(kHeartbeatResp, 2, Term(1)), {kNew + 1, kRecovering});
  EXPECT_EQ(core().GetStatus().peers.at(1).match, Index(0));
}

TEST_F(PlacesTest, EarlierAcknowledgmentsCountOnceTheDirectoryReportsItsAssignment) {
  CoreSetup setup = Placed();
  setup.places.members[MemberId(2)] = {kNew, /*reserved=*/true};
  Start(setup).Lead();
  EXPECT_FALSE(Acknowledge(2, kEmptied));
  Receive(CoreHarness::Reply(kHeartbeatResp, 2, Term(1)), {kNew, kPlaced, Index(1)});
  EXPECT_EQ(core().commit_index(), Index(1));
}

TEST_F(PlacesTest, NoPlaceIsReservedForAFormerHolder) {
  Start(Placed()).Lead();
  Acknowledge(2, {kNew, kPlaced});
  Acknowledge(3, kThird);
  EXPECT_EQ(last(), Index(1));
}

TEST_F(PlacesTest, ALeaderWithoutADirectoryRecordsNoPlaces) {
  Start({}).Lead();
  Acknowledge(2, {2, kUnrecorded});
  EXPECT_EQ(last(), Index(1));
}

TEST_F(PlacesTest, WithTwoVotersOnlyTheFirstRecordOfAVoterWaitsUntilItHasServed) {
  CoreSetup setup = Placed({1, 2});
  setup.learners = {3};
  setup.options.has_served = [](MemberId) { return false; };
  Start(setup).Lead();
  Acknowledge(3, {3, kUnrecorded});
  Acknowledge(2, kSecond);
  Acknowledge(2, kSecond);
  EXPECT_EQ(PlaceOf(2), Place{2});
  EXPECT_EQ(PlaceOf(3), Place{3});
}

TEST_F(PlacesTest, ADisplacedVoterBlocksNoChangeThatKeepsTheVotersOrAMajorityOfHolders) {
  for (const auto& [voters, type, id] :
       {std::tuple(std::vector<uint64_t>{1, 2}, ConfChangeType::kAddLearnerNode, 4u),
        std::tuple(std::vector<uint64_t>{1, 2, 3, 4}, ConfChangeType::kRemoveNode, 4u)}) {
    Start(Placed(voters)).Campaign();
    for (const MessageType grant : {kPreVoteResp, kVoteResp}) {
      member_->Step(CoreHarness::Reply(grant, 2, Term(1)));
      member_->Step(CoreHarness::Reply(grant, 3, Term(1)));
    }
    Acknowledge(2, kEmptied);
    ProposeChange(type, id);
    EXPECT_TRUE(member_->Sent(kApp).back().entries.at(0).is_conf_change()) << voters.size();
  }
}

}  // namespace
}  // namespace mainstay::raft
