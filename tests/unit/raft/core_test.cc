// Tests the guarantees of the Raft core that go beyond the Raft paper: ordering with respect to
// disk writes, memory limits, reactions to network and disk failures, reads, and compatibility with
// etcd peers. paper_test.cc tests the protocol itself.
#include "raft/codec.h"
#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {

using Harness = CoreHarness;

TEST(CorePersistTest, VoteRequestsWaitUntilTheOwnVoteIsOnDisk) {
  Harness member({.options = kNoPreVote});
  member.auto_persist = false;
  member.Campaign();
  EXPECT_TRUE(member.Sent(MessageType::kVote).empty());
  member.PersistOne();
  EXPECT_EQ(member.Sent(MessageType::kVote).size(), 2u);
}

TEST(CorePersistTest, ASoleVoterLeadsOnlyWhenItsVoteIsOnDisk) {
  Harness member({.voters = {1}, .options = kNoPreVote});
  member.auto_persist = false;
  member.Campaign();
  EXPECT_EQ(member.core().role(), Role::kCandidate);
  member.PersistOne();
  EXPECT_EQ(member.core().role(), Role::kLeader);
  EXPECT_EQ(member.core().commit_index(), Index(0));
  member.PersistOne();
  EXPECT_EQ(member.core().commit_index(), Index(1));
}

TEST(CorePersistTest, VotesAndAcknowledgmentsWaitForTheDiskButRejectionsDoNot) {
  Harness member({.options = kNoPreVote});
  member.auto_persist = false;
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  EXPECT_TRUE(member.Sent(MessageType::kVoteResp).empty());
  member.Step(Harness::VoteRequest(3, 1, Id(0, 0)));
  EXPECT_TRUE(member.Sent(MessageType::kVoteResp).at(0).reject);
  member.PersistOne();
  EXPECT_FALSE(member.Sent(MessageType::kVoteResp).at(0).reject);
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_TRUE(member.Sent(MessageType::kAppResp).empty());
  member.Step(Harness::Append(2, 1, Id(1, 5), {}, 0));
  EXPECT_TRUE(member.Sent(MessageType::kAppResp).at(0).reject);
  member.PersistOne();
  EXPECT_EQ(member.Sent(MessageType::kAppResp).at(0).index, Index(1));
}

TEST(CorePersistTest, PreVoteRequestsWaitUntilTheOwnTermIsOnDisk) {
  Harness member({.term = 1});
  member.auto_persist = false;
  member.Step(Harness::Reply(MessageType::kPreVoteResp, 2, Term(4), /*reject=*/true));
  member.Campaign();
  EXPECT_TRUE(member.messages.empty());
  member.PersistOne();
  EXPECT_EQ(member.Sent(MessageType::kPreVote).at(0).term, Term(5));
}

TEST(CorePersistTest, ARepeatedAppendIsNotAcknowledgedBeforeTheFirstIsOnDisk) {
  Harness member({.options = kNoPreVote});
  member.auto_persist = false;
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_TRUE(member.Sent(MessageType::kAppResp).empty());
  member.PersistOne();
  EXPECT_FALSE(member.Sent(MessageType::kAppResp).empty());
}

TEST(CorePersistTest, ACommitIndexAloneNeedsNoSync) {
  Harness member({.log = {1, 1}, .term = 1, .options = kNoPreVote});
  member.core().Step(Harness::Append(2, 1, Id(1, 2), {}, 2));
  const Output out = member.core().TakeOutput();
  EXPECT_FALSE(out.must_sync);
  ASSERT_TRUE(out.hard_state);
  EXPECT_EQ(out.hard_state->commit, Index(2));
  // The follower sends its acknowledgment at once, without waiting for the hard state to be
  // written.
  ASSERT_EQ(out.messages.size(), 1u);
  EXPECT_EQ(out.messages[0].type, MessageType::kAppResp);
}

TEST(CorePersistTest, ACommitIndexAloneIsNotAcknowledgedButARepeatedAppendIs) {
  Harness member({.options = kNoPreVote});
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_EQ(member.Sent(MessageType::kAppResp).size(), 1u);
  member.Step(Harness::Append(2, 1, Id(1, 1), {}, 1));
  EXPECT_EQ(member.core().commit_index(), Index(1));
  EXPECT_TRUE(member.Sent(MessageType::kAppResp).empty());
  // A leader repeats the append if the first acknowledgment was lost.
  member.Step(Harness::Append(2, 1, Id(1, 1), {}, 1));
  EXPECT_EQ(member.Sent(MessageType::kAppResp).at(0).index, Index(1));
}

TEST(CorePersistTest, AProbeAfterAHeartbeatOrABrokenConnectionIsAcknowledged) {
  for (const bool disconnected : {false, true}) {
    Harness member({.options = kNoPreVote});
    member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
    EXPECT_EQ(member.Sent(MessageType::kAppResp).size(), 1u);
    if (disconnected) {
      member.core().ReportDisconnected(MemberId(2));
    } else {
      Message heartbeat = Harness::Append(2, 1, Id(0, 0), {}, 0);
      heartbeat.type = MessageType::kHeartbeat;
      member.Step(std::move(heartbeat));
    }
    member.Step(Harness::Append(2, 1, Id(1, 1), {}, 1));
    EXPECT_EQ(member.Sent(MessageType::kAppResp).size(), 1u) << disconnected;
  }
}

TEST(CorePersistTest, TheFirstAppendOfALeaderIsAcknowledgedEvenIfItOnlyCommits) {
  Harness member({.log = {1, 1}, .term = 1});
  member.Step(Harness::Append(2, 1, Id(1, 2), {}, 1));
  EXPECT_EQ(member.Sent(MessageType::kAppResp).at(0).index, Index(2));
  member.Step(Harness::Append(3, 2, Id(1, 2), {}, 2));
  EXPECT_EQ(member.Sent(MessageType::kAppResp).at(0).to, MemberId(3));
}

TEST(CorePersistTest, ManyProposalsShareOneAppendPerPeer) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.messages.clear();
  for (int i = 0; i < 10; ++i) {
    leader.core().Propose({{.data = Buffer::Static("x")}});
  }
  const Output out = leader.core().TakeOutput();
  EXPECT_EQ(out.entries.size(), 10u);
  EXPECT_NE(out.persist_seq, 0u);
  size_t to_replicating = 0;
  for (const Message& message : out.messages) {
    to_replicating += message.to == MemberId(2) ? 1 : 0;
  }
  EXPECT_EQ(to_replicating, 1u);
}

TEST(CorePersistDeathTest, AcknowledgingAWriteThatWasNeverHandedOutAborts) {
  Harness member({.options = kNoPreVote});
  EXPECT_DEATH(member.core().Persisted(1), "seq");
}

TEST(CorePreVoteTest, GrantWritesNothing) {
  Harness member({.term = 2, .vote = 3});
  member.core().Step(Harness::VoteRequest(2, 5, Id(0, 0), /*pre_vote=*/true));
  const Output out = member.core().TakeOutput();
  EXPECT_FALSE(out.hard_state);
  EXPECT_FALSE(out.messages.at(0).reject);
}

TEST(CoreRecoveryTest, StoreAheadOfTheLogSetsTheTermAndCommitIndex) {
  InitialState state;
  state.hard_state = {Term(2), MemberId(2), Index(3)};
  state.conf_state.voters = {MemberId(1), MemberId(2), MemberId(3)};
  state.compacted = Id(4, 9);
  state.applied = Index(9);
  CoreOptions options;
  options.id = MemberId(1);
  Core core(options, state);
  core.CheckInvariants();
  const CoreStatus status = core.GetStatus();
  EXPECT_EQ(status.term, Term(4));
  EXPECT_EQ(status.vote, kNoMember);
  EXPECT_EQ(status.commit, Index(9));
  EXPECT_EQ(status.last, Id(4, 9));
}

TEST(CoreRecoveryTest, EntriesAlreadyAppliedMayBeLeftOut) {
  InitialState state;
  state.hard_state = {Term(3), kNoMember, Index(5)};
  state.conf_state.voters = {MemberId(1)};
  state.term_starts = {Id(1, 1), Id(2, 3)};
  state.entries = {{.term = Term(3), .index = Index(5)}};
  state.applied = Index(4);
  CoreOptions options;
  options.id = MemberId(1);
  Core core(options, state);
  core.CheckInvariants();
  const Output out = core.TakeOutput();
  ASSERT_EQ(out.committed.size(), 1u);
  EXPECT_EQ(out.committed[0].index, Index(5));
}

TEST(CoreEtcdPeerTest, VoteRejectionCarriesTheVotersTerm) {
  Harness member({.term = 4, .vote = 3, .options = kNoPreVote});
  member.Step(Harness::VoteRequest(2, 4, Id(9, 9)));
  const Message response = member.Sent(MessageType::kVoteResp).at(0);
  EXPECT_TRUE(response.reject);
  EXPECT_EQ(response.term, Term(4));
}

TEST(CoreEtcdPeerTest, AHeartbeatsContextIsEchoed) {
  Harness member({.options = kNoPreVote});
  Message heartbeat = Harness::Reply(MessageType::kHeartbeat, 2, Term(1));
  heartbeat.context = Buffer::Static("etcd's");
  member.Step(heartbeat);
  EXPECT_EQ(member.Sent(MessageType::kHeartbeatResp).at(0).context.view(), "etcd's");
}

TEST(CoreEtcdPeerTest, ForwardedReadResponseEchoesItsContext) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.messages.clear();
  Message request = Harness::Reply(MessageType::kReadIndex, 3, Term(0));
  request.entries.resize(1);
  request.entries[0].data = Buffer::Static("request");
  leader.Step(request);
  Message echo = Harness::Reply(MessageType::kHeartbeatResp, 2, Term(1));
  echo.context = leader.Sent(MessageType::kHeartbeat).at(0).context;
  leader.Step(echo);
  const Message response = leader.Sent(MessageType::kReadIndexResp).at(0);
  EXPECT_EQ(response.to, MemberId(3));
  EXPECT_EQ(response.index, Index(1));
  EXPECT_EQ(response.entries.at(0).data.view(), "request");
}

TEST(CoreEtcdPeerTest, ForwardedProposalsAndReadsCarryNoTerm) {
  Harness member({.options = kNoPreVote});
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_EQ(member.Propose("x").outcome, ProposeOutcome::kForwarded);
  const Message forward = member.Sent(MessageType::kProp).at(0);
  EXPECT_EQ(forward.to, MemberId(2));
  EXPECT_EQ(forward.term, Term(0));
  EXPECT_EQ(forward.entries.at(0).data.view(), "x");
  member.ReadIndex(1);
  EXPECT_EQ(member.Sent(MessageType::kReadIndex).at(0).term, Term(0));
}

TEST(CoreEtcdPeerTest, LocalMessageTypesFromOutsideDoNothing) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  for (const MessageType type :
       {MessageType::kHup, MessageType::kBeat, MessageType::kUnreachable, MessageType::kSnapStatus,
        MessageType::kCheckQuorum, MessageType::kForgetLeader}) {
    leader.Step(Harness::Reply(type, 2, Term(1)));
  }
  EXPECT_EQ(leader.core().role(), Role::kLeader);
}

// A leader that hands over chooses among the active followers, and may do so at any moment.
TEST(CoreStatusTest, AFollowerStaysActiveForAWhileAfterAQuorumCheck) {
  const CoreSetup setup{.options = kNoPreVote};
  Harness leader(setup);
  leader.Lead();
  leader.Step(Harness::Reply(MessageType::kHeartbeatResp, 2, Term(1)));
  leader.Tick(setup.options.election_ticks);
  EXPECT_TRUE(leader.core().GetStatus().peers.at(1).recent_active);
  leader.Tick(setup.options.election_ticks / 2);
  EXPECT_FALSE(leader.core().GetStatus().peers.at(1).recent_active);
}

TEST(CoreReadTest, RoundIdsAreNeverReusedNotEvenOverARestart) {
  const auto first_id = [](uint64_t seed) {
    CoreSetup setup{.options = kNoPreVote};
    setup.options.seed = seed;
    Harness member(setup);
    member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
    member.ReadIndex(1);
    return std::string(member.Sent(MessageType::kReadIndex).at(0).entries.at(0).data.view());
  };
  EXPECT_NE(first_id(1), first_id(2));
}

TEST(CoreReadTest, ReadNeedsAMajorityOfDistinctVoters) {
  Harness leader({.voters = {1, 2, 3, 4, 5}, .options = kNoPreVote});
  leader.Campaign();
  for (const uint64_t voter : {2u, 3u}) {
    leader.Step(Harness::Reply(MessageType::kVoteResp, voter, Term(1)));
    leader.Step(Harness::Acknowledge(voter, Term(1), 1));
  }
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  ASSERT_EQ(leader.core().commit_index(), Index(1));
  leader.messages.clear();
  leader.ReadIndex(9);
  Message echo = Harness::Reply(MessageType::kHeartbeatResp, 2, Term(1));
  echo.context = leader.Sent(MessageType::kHeartbeat).at(0).context;
  leader.Step(echo);
  leader.Step(echo);
  EXPECT_TRUE(leader.reads.empty());
  echo.from = MemberId(5);
  leader.Step(echo);
  EXPECT_EQ(leader.reads.size(), 1u);
}

TEST(CoreReadTest, PeersCannotFillTheMemoryWithReads) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();  // The leader has committed nothing in its term yet, so reads must wait.
  Message request = Harness::Reply(MessageType::kReadIndex, 3, Term(0));
  request.entries.resize(1);
  for (size_t i = 0; i < Core::kRemoteReadsMax + 10; ++i) {
    leader.core().Step(request);
  }
  EXPECT_EQ(leader.core().GetStatus().reads_pending, Core::kRemoteReadsMax);
}

TEST(CoreReadTest, EveryReadFailsWhenLeadershipIsLost) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.ReadIndex(1);
  leader.core().StepDown();
  leader.ReadIndex(2);
  ASSERT_EQ(leader.reads.size(), 2u);
  EXPECT_EQ(leader.reads[0].outcome, ReadOutcome::kLeaderChanged);
  EXPECT_EQ(leader.reads[1].outcome, ReadOutcome::kNoLeader);
}

TEST(CoreNetworkTest, ALostLeaderIsReplacedBeforeTheElectionTimeout) {
  // When the connection to the leader breaks, the followers campaign without waiting for the
  // election timeout. To avoid split votes, they take turns in the order of their IDs. This member
  // has the lowest ID, so it must campaign after a single tick.
  Harness member((CoreSetup()));
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  member.core().ReportDisconnected(MemberId(2));
  member.Tick(1);
  EXPECT_EQ(member.core().role(), Role::kPreCandidate);
}

TEST(CoreNetworkTest, DisconnectedFollowerTriggersNoElection) {
  Harness member((CoreSetup()));
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  member.core().ReportDisconnected(MemberId(3));
  member.Tick(8);
  EXPECT_EQ(member.core().role(), Role::kFollower);
}

TEST(CoreNetworkTest, HeartbeatCancelsAReportedDisconnect) {
  Harness member((CoreSetup()));
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  member.core().ReportDisconnected(MemberId(2));
  member.Step(Harness::Reply(MessageType::kHeartbeat, 2, Term(1)));
  member.Tick(8);
  EXPECT_EQ(member.core().role(), Role::kFollower);
}

TEST(CoreNetworkTest, DisconnectedLeaderLosesItsLeaseProtection) {
  Harness member((CoreSetup()));
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  member.Step(Harness::VoteRequest(3, 2, Id(1, 1), /*pre_vote=*/true));
  EXPECT_TRUE(member.Sent(MessageType::kPreVoteResp).empty());
  member.core().ReportDisconnected(MemberId(2));
  member.Step(Harness::VoteRequest(3, 2, Id(1, 1), /*pre_vote=*/true));
  EXPECT_FALSE(member.Sent(MessageType::kPreVoteResp).at(0).reject);
}

TEST(CoreDiskTest, StalledDiskPreventsCampaigning) {
  CoreSetup setup{.options = kNoPreVote};
  setup.options.check_quorum = false;
  setup.options.disk_stall_ticks = 10;
  Harness leader(setup);
  leader.Lead();
  leader.auto_persist = false;
  leader.Propose("x");
  leader.Tick(9);
  EXPECT_FALSE(leader.core().GetStatus().disk_stalled);
  leader.Tick(1);
  EXPECT_TRUE(leader.core().GetStatus().disk_stalled);
  leader.core().StepDown();
  leader.Tick(50);
  EXPECT_EQ(leader.core().role(), Role::kFollower);
  EXPECT_TRUE(leader.core().GetStatus().disk_stalled);
  leader.PersistOne();
  leader.Tick(20);
  EXPECT_EQ(leader.core().role(), Role::kCandidate);
}

TEST(CoreSnapshotTest, IsRequestedOnceUntilItIsSentOrFails) {
  Harness leader({.log = {1, 1, 1}, .term = 1, .commit = 3, .applied = 3, .options = kNoPreVote});
  leader.core().CompactLog(Index(3));
  leader.Lead();
  Message rejection = Harness::Reply(MessageType::kAppResp, 3, Term(2), /*reject=*/true);
  rejection.index = Index(3);
  leader.Step(rejection);
  ASSERT_EQ(leader.snapshot_requests, std::vector<MemberId>{MemberId(3)});
  leader.Step(Harness::Reply(MessageType::kHeartbeatResp, 3, Term(2)));
  EXPECT_EQ(leader.snapshot_requests.size(), 1u);
  leader.core().ReportSnapshot(MemberId(3), false);
  leader.Tick();
  leader.Step(Harness::Reply(MessageType::kHeartbeatResp, 3, Term(2)));
  EXPECT_EQ(leader.snapshot_requests.size(), 2u);
  leader.core().SendSnapshot(MemberId(3), {.meta = {.index = Index(3), .term = Term(1)}});
  leader.Settle();
  EXPECT_EQ(leader.Sent(MessageType::kSnap).size(), 1u);
  leader.Step(Harness::Acknowledge(2, Term(2), 4));
  leader.messages.clear();
  leader.Propose("x");
  // Only member 2 gets the append, because member 3 awaits the snapshot.
  EXPECT_EQ(leader.Sent(MessageType::kApp).size(), 1u);
}

TEST(CoreSnapshotTest, IsNotRequestedAfterTheResponseToAMessageOfAnEarlierTerm) {
  Harness leader({.log = {1, 1, 1}, .term = 1, .commit = 3, .applied = 3});
  leader.core().CompactLog(Index(2));
  leader.Lead();
  Harness follower({.id = 2, .log = {1, 1, 1}, .term = 2, .options = {.pre_vote = true}});
  follower.Step(Harness::Append(1, 1, Id(1, 3), {}, 3));
  leader.Step(follower.Sent(MessageType::kAppResp).at(0));
  EXPECT_TRUE(leader.snapshot_requests.empty());
  leader.Step(Harness::Acknowledge(2, Term(2), 4));
  leader.messages.clear();
  leader.Propose("x");
  EXPECT_EQ(leader.Sent(MessageType::kApp).size(), 1u);
}

TEST(CoreSnapshotTest, SnapshotThatDoesNotListThisMemberIsIgnored) {
  Harness member({.options = kNoPreVote});
  member.Step(Harness::SnapshotUpTo(Id(1, 9), {MemberId(2)}));
  EXPECT_TRUE(member.snapshots.empty());
  EXPECT_EQ(member.core().GetStatus().last, Id(0, 0));
}

TEST(CoreStoreTest, MemberThatMayNotLeadStillVotesAndAppends) {
  CoreHarness member({.log = {1}, .term = 1, .commit = 1, .applied = 1});
  member.core().SetMayLead(false);
  member.Tick(50);
  EXPECT_EQ(member.core().role(), Role::kFollower);
  EXPECT_TRUE(member.Sent(MessageType::kPreVote).empty());
  member.Step(CoreHarness::VoteRequest(2, 2, {Term(1), Index(1)}));
  const std::vector<Message> votes = member.Sent(MessageType::kVoteResp);
  ASSERT_EQ(votes.size(), 1u);
  EXPECT_FALSE(votes[0].reject);
  member.Step(CoreHarness::Append(2, 2, {Term(1), Index(1)}, {2}, 2));
  EXPECT_EQ(member.Sent(MessageType::kAppResp).size(), 1u);
  member.Step(CoreHarness::Reply(MessageType::kTimeoutNow, 2, Term(2)));
  EXPECT_EQ(member.core().role(), Role::kFollower);
  member.core().SetMayLead(true);
  member.Lead();
  member.core().SetMayLead(false);
  EXPECT_EQ(member.core().role(), Role::kFollower);
}

TEST(CoreStoreTest, AnEntryThatAPeerHasAppliedIsCommittedInThatPeersTerm) {
  CoreHarness member({.log = {1, 1, 1}, .term = 1, .commit = 1, .applied = 1});
  member.core().ReportApplied({Term(1), Index(2)}, Term(3));
  EXPECT_EQ(member.core().commit_index(), Index(2));
  EXPECT_EQ(member.core().term(), Term(3));
}

TEST(CoreStoreTest, ApplyContinuesAfterAnAdoptedStore) {
  CoreSetup setup{.log = {1, 1, 1, 1, 1, 1}, .term = 1, .commit = 5, .applied = 1};
  // With a limit of one byte, the core hands out only one committed entry at a time.
  setup.options.apply_bytes_max = 1;
  CoreHarness member(setup);
  member.auto_apply = false;
  member.Settle();
  ASSERT_EQ(member.committed.size(), 1u);
  SnapshotMeta meta{.conf_state = {.voters = {MemberId(1), MemberId(2), MemberId(3), MemberId(4)}},
                    .index = Index(4),
                    .term = Term(1)};
  const auto fits = [&](uint64_t index, uint64_t term) {
    SnapshotMeta other = meta;
    other.index = Index(index);
    other.term = Term(term);
    return member.core().FitsStore(other);
  };
  EXPECT_FALSE(fits(0, 1)) << "older than what is applied";
  EXPECT_TRUE(fits(1, 1) && fits(5, 1));
  member.core().ReportApplied({Term(2), Index(6)}, Term(2));
  EXPECT_FALSE(fits(6, 1)) << "not committed";
  EXPECT_FALSE(fits(4, 2)) << "another entry";
  member.core().AdoptStore(meta);
  member.core().CheckInvariants();
  EXPECT_EQ(member.core().GetStatus().conf_state, meta.conf_state);
  member.core().AppliedTo(Index(4));
  member.Settle();
  ASSERT_EQ(member.committed.size(), 2u);
  EXPECT_EQ(member.committed.back().index, Index(5));
}

TEST(CoreConfChangeTest, ChangesBelowASnapshotAreSkipped) {
  Harness member({.options = kNoPreVote});
  member.Step(Harness::SnapshotUpTo(Id(1, 9), {MemberId(1), MemberId(2)}));
  const ConfChange change{.type = ConfChangeType::kRemoveNode, .node_id = MemberId(2)};
  const StatusOr<ConfState> old = member.core().ApplyConfChange(Index(5), change);
  ASSERT_TRUE(old.ok());
  EXPECT_EQ(old->voters.size(), 2u);
  const StatusOr<ConfState> now = member.core().ApplyConfChange(Index(10), change);
  ASSERT_TRUE(now.ok());
  EXPECT_EQ(now->voters.size(), 1u);
}

TEST(CoreConfChangeTest, NobodyCampaignsWithACommittedChangeUnapplied) {
  Harness member({.options = kNoPreVote});
  member.auto_apply = false;
  Message append = Harness::Append(2, 1, Id(0, 0), {1}, 1);
  append.entries[0].type = EntryType::kConfChange;
  member.Step(append);
  member.Tick(50);
  EXPECT_EQ(member.core().role(), Role::kFollower);
  member.core().AppliedTo(Index(1));
  member.Tick(20);
  EXPECT_EQ(member.core().role(), Role::kCandidate);
}

TEST(CoreConfChangeTest, ANewLeaderCountsAnUncommittedChangeInItsLogAsPending) {
  Harness member({.options = kNoPreVote});
  Message append = Harness::Append(2, 1, Id(0, 0), {1}, 0);
  append.entries[0] = {Term(1), Index(1), EntryType::kConfChange};
  member.Step(append);
  member.Tick(20);
  member.Step(Harness::Reply(MessageType::kVoteResp, 2, Term(2)));
  ASSERT_EQ(member.core().role(), Role::kLeader);
  member.messages.clear();
  const ConfChange change{.type = ConfChangeType::kAddNode, .node_id = MemberId(4)};
  member.core().Propose({{EntryType::kConfChange, EncodeConfChange(change)}});
  member.Settle();
  member.Step(Harness::Acknowledge(2, Term(2), 3));
  ASSERT_EQ(member.committed.size(), 3u);
  EXPECT_EQ(member.committed[2].type, EntryType::kNormal);
}

TEST(CoreConfChangeTest, AStartCommitsAllChangesButTheLast) {
  InitialState state;
  for (const uint64_t index : {1u, 2u, 3u}) {
    state.entries.push_back({Term(1), Index(index), EntryType::kConfChange});
  }
  EXPECT_EQ(Core({.id = MemberId(1)}, state).commit_index(), Index(2));
}

TEST(CoreConfChangeTest, SmallerQuorumCompletesPendingWritesAndReads) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.Propose("x");
  leader.ReadIndex(5);
  EXPECT_EQ(leader.core().commit_index(), Index(1));
  for (const uint64_t id : {2u, 3u}) {
    const ConfChange removal{.type = ConfChangeType::kRemoveNode, .node_id = MemberId(id)};
    ASSERT_TRUE(leader.core().ApplyConfChange(Index(id), removal).ok());
  }
  leader.Settle();
  EXPECT_EQ(leader.core().commit_index(), Index(2));
  ASSERT_EQ(leader.reads.size(), 1u);
  EXPECT_EQ(leader.reads[0].outcome, ReadOutcome::kOk);
}

TEST(CoreConflictTest, TwoLeadersInOneTermAreReported) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.core().Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_EQ(leader.core().TakeOutput().conflict, Conflict::kTwoLeaders);
}

TEST(CoreConflictTest, ACommitIndexBeyondTheLogIsReported) {
  Harness member({.log = {1, 1}, .term = 1});
  member.core().Step(
      {.type = MessageType::kHeartbeat, .from = MemberId(2), .term = Term(1), .commit = Index(7)});
  EXPECT_EQ(member.core().TakeOutput().conflict, Conflict::kLogIsOlder);
}

TEST(CoreConflictTest, ALeaderWithoutCommittedEntriesIsReported) {
  for (const uint64_t compacted : {0u, 4u}) {
    Harness member({.log = {1, 2, 2, 2}, .term = 2, .commit = 4, .applied = 4});
    member.core().CompactLog(Index(compacted));
    member.core().Step(Harness::Append(2, 3, Id(1, 1), {2}, 0));
    EXPECT_EQ(member.core().TakeOutput().conflict, std::nullopt);
    member.core().Step(Harness::Append(2, 3, Id(2, 2), {3}, 0));
    EXPECT_EQ(member.core().TakeOutput().conflict, Conflict::kHistoryDiffers);
  }
}

TEST(CoreLimitTest, ALeaderWithASlowDiskLimitsWhatItHasNotPersisted) {
  CoreHarness leader({.options = {.uncommitted_bytes_max = 100}});
  leader.Lead();
  leader.auto_persist = false;
  const ProposeResult first = leader.Propose(std::string(80, 'x'));
  for (const uint64_t follower : {2U, 3U}) {
    leader.Step(CoreHarness::Acknowledge(follower, leader.core().term(), first.first.value()));
  }
  ASSERT_EQ(leader.core().commit_index(), first.first);
  EXPECT_EQ(leader.Propose(std::string(80, 'y')).outcome, ProposeOutcome::kTooMuchUncommitted);
  leader.PersistOne();
  EXPECT_EQ(leader.Propose(std::string(80, 'y')).outcome, ProposeOutcome::kAccepted);
}

TEST(LogReadTest, ACompactionDuringTheReadLeadsToASnapshot) {
  CoreHarness leader({.options = {.tail_bytes_max = 1}});
  leader.Lead();
  const Term term = leader.core().term();
  for (uint64_t index = 2; index <= 6; ++index) {
    leader.Propose("data");
    leader.Step(CoreHarness::Acknowledge(2, term, index));
  }
  leader.Step(CoreHarness::Acknowledge(3, term, 1));
  ASSERT_FALSE(leader.log_requests.empty());
  const LogRequest request = leader.log_requests.back();
  leader.core().CompactLog(request.first);
  leader.core().LogRead(request, {{.term = term, .index = request.first}});
  leader.Settle();
  EXPECT_EQ(leader.snapshot_requests, std::vector{MemberId(3)});
}

}  // namespace
}  // namespace mainstay::raft
