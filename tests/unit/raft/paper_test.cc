// Tests the Raft core against the rules of the Raft paper (figure 2 and sections 5 to 8) and of the
// Raft thesis (sections 3.10, 4, 6, 9.6 and 10.2.1). Each test checks one rule, and its suite name
// gives the section.
#include "raft/codec.h"
#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {

using Harness = CoreHarness;

// ---- Raft paper, section 5.1: terms

TEST(RaftPaper51Test, AMemberThatSeesALaterTermFollowsIt) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Reply(MessageType::kHeartbeatResp, 2, Term(7)));
  EXPECT_EQ(leader.core().role(), Role::kFollower);
  EXPECT_EQ(leader.core().term(), Term(7));
}

TEST(RaftPaper51Test, MessagesOfOldTermsDoNothing) {
  Harness member({.term = 5, .options = kNoPreVote});
  member.Step(Harness::Append(2, 4, Id(0, 0), {4}, 1));
  EXPECT_EQ(member.core().leader(), kNoMember);
  EXPECT_EQ(member.core().GetStatus().last, Id(0, 0));
  // The member must respond with its own newer term, so that the deposed leader learns that it has
  // to step down.
  const std::vector<Message> responses = member.Sent(MessageType::kAppResp);
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_EQ(responses[0].term, Term(5));
}

// ---- Raft paper, section 5.2: leader election

TEST(RaftPaper52Test, AFollowerStartsAnElectionAfterARandomTimeout) {
  int earliest = 1000;
  int latest = 0;
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    CoreSetup setup{.options = kNoPreVote};
    setup.options.seed = seed;
    Harness member(setup);
    int ticks = 0;
    while (member.core().role() == Role::kFollower) {
      member.Tick();
      ++ticks;
    }
    earliest = std::min(earliest, ticks);
    latest = std::max(latest, ticks);
  }
  EXPECT_EQ(earliest, 10);
  EXPECT_EQ(latest, 19);
}

TEST(RaftPaper52Test, ACandidateRaisesItsTermAndVotesForItself) {
  Harness member({.options = kNoPreVote});
  member.Campaign();
  const CoreStatus status = member.core().GetStatus();
  EXPECT_EQ(status.role, Role::kCandidate);
  EXPECT_EQ(status.term, Term(1));
  EXPECT_EQ(status.vote, MemberId(1));
  EXPECT_EQ(member.Sent(MessageType::kVote).size(), 2u);
}

TEST(RaftPaper52Test, AMemberVotesOncePerTermFirstComeFirstServed) {
  Harness member({.options = kNoPreVote});
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  EXPECT_FALSE(member.Sent(MessageType::kVoteResp)[0].reject);
  member.Step(Harness::VoteRequest(3, 1, Id(0, 0)));
  EXPECT_TRUE(member.Sent(MessageType::kVoteResp)[0].reject);
  member.Step(Harness::VoteRequest(2, 1, Id(0, 0)));  // A repeated request is granted again.
  EXPECT_FALSE(member.Sent(MessageType::kVoteResp)[0].reject);
}

TEST(RaftPaper52Test, AVoteIsRememberedOverARestart) {
  Harness member({.term = 3, .vote = 2, .options = kNoPreVote});
  member.Step(Harness::VoteRequest(3, 3, Id(0, 0)));
  EXPECT_TRUE(member.Sent(MessageType::kVoteResp)[0].reject);
}

TEST(RaftPaper52Test, ACandidateStepsDownForTheLeaderOfItsTerm) {
  Harness member({.options = kNoPreVote});
  member.Campaign();
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_EQ(member.core().role(), Role::kFollower);
  EXPECT_EQ(member.core().leader(), MemberId(2));
}

TEST(RaftPaper52Test, AMajorityOfRejectionsEndsTheCandidacy) {
  Harness member({.options = kNoPreVote});
  member.Campaign();
  member.Step(Harness::Reply(MessageType::kVoteResp, 2, Term(1), /*reject=*/true));
  EXPECT_EQ(member.core().role(), Role::kCandidate);
  member.Step(Harness::Reply(MessageType::kVoteResp, 3, Term(1), /*reject=*/true));
  EXPECT_EQ(member.core().role(), Role::kFollower);
}

TEST(RaftPaper52Test, ALeaderSendsHeartbeats) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.messages.clear();
  leader.Tick();
  EXPECT_EQ(leader.Sent(MessageType::kHeartbeat).size(), 2u);
}

// ---- Raft paper, section 5.3: log replication

TEST(RaftPaper53Test, ALeaderAppendsAndSendsToAll) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.Step(Harness::Acknowledge(3, Term(1), 1));
  leader.messages.clear();
  const ProposeResult result = leader.Propose("x");
  EXPECT_EQ(result.outcome, ProposeOutcome::kAccepted);
  EXPECT_EQ(result.first, Index(2));
  const std::vector<Message> appends = leader.Sent(MessageType::kApp);
  ASSERT_EQ(appends.size(), 2u);
  EXPECT_EQ(appends[0].index, Index(1));
  EXPECT_EQ(appends[0].log_term, Term(1));
  EXPECT_EQ(appends[0].entries.size(), 1u);
}

TEST(RaftPaper53Test, AnEntryIsCommittedByAMajorityAndSoAreThoseBefore) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Propose("x");
  leader.Propose("y");
  EXPECT_EQ(leader.core().commit_index(), Index(0));
  leader.Step(Harness::Acknowledge(3, Term(1), 3));
  EXPECT_EQ(leader.core().commit_index(), Index(3));
  EXPECT_EQ(leader.committed.size(), 3u);
}

TEST(RaftPaper53Test, AFollowerRejectsAnAppendThatDoesNotMatchItsLog) {
  Harness member({.log = {1, 1, 2}, .term = 2, .options = kNoPreVote});
  member.Step(Harness::Append(2, 3, Id(3, 3), {3}, 0));
  const std::vector<Message> responses = member.Sent(MessageType::kAppResp);
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_TRUE(responses[0].reject);
  EXPECT_EQ(responses[0].index, Index(3));
  EXPECT_EQ(responses[0].reject_hint, Index(3));
  EXPECT_EQ(responses[0].log_term, Term(2));
}

TEST(RaftPaper53Test, AFollowerReplacesConflictingEntries) {
  Harness member({.log = {1, 1, 1}, .term = 1, .options = kNoPreVote});
  member.Step(Harness::Append(2, 2, Id(1, 1), {2}, 0));
  EXPECT_EQ(member.core().GetStatus().last, Id(2, 2));
  const std::vector<Message> responses = member.Sent(MessageType::kAppResp);
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_EQ(responses[0].index, Index(2));
}

TEST(RaftPaper53Test, AFollowerCommitsNoFurtherThanTheAppendReaches) {
  Harness member({.log = {1, 1, 1}, .term = 1, .options = kNoPreVote});
  // The leader's commit index is 3, but this append only proves that the two logs match up to entry
  // 1. The follower's entries 2 and 3 may differ from the leader's, so it must commit only entry 1.
  member.Step(Harness::Append(2, 2, Id(1, 1), {}, 3));
  EXPECT_EQ(member.core().commit_index(), Index(1));
}

TEST(RaftPaper53Test, ALateAppendDoesNotTruncateTheLog) {
  Harness member({.options = kNoPreVote});
  member.Step(Harness::Append(2, 1, Id(0, 0), {1, 1, 1}, 0));
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  EXPECT_EQ(member.core().GetStatus().last, Id(1, 3));
}

TEST(RaftPaper53Test, MalformedAppendsAreDropped) {
  Harness member({.options = kNoPreVote});
  Message gap = Harness::Append(2, 1, Id(0, 0), {1, 1}, 0);
  gap.entries[1].index = Index(5);
  member.Step(gap);
  // This append is malformed too: its entry has term 9, which is newer than the message's term 1.
  member.Step(Harness::Append(2, 1, Id(0, 0), {9}, 0));
  EXPECT_EQ(member.core().GetStatus().last, Id(0, 0));
}

// ---- Raft paper, section 5.4: safety

TEST(RaftPaper541Test, AVoteGoesOnlyToAnUpToDateLog) {
  const auto rejects = [](EntryId last) {
    Harness member({.log = {1, 2, 2}, .term = 2, .options = kNoPreVote});
    member.Step(Harness::VoteRequest(2, 9, last));
    return member.Sent(MessageType::kVoteResp)[0].reject;
  };
  EXPECT_FALSE(rejects(Id(2, 3)));
  EXPECT_FALSE(rejects(Id(3, 1)));
  EXPECT_TRUE(rejects(Id(2, 2)));
  EXPECT_TRUE(rejects(Id(1, 10)));
}

TEST(RaftPaper542Test, AnEntryOfAnEarlierTermIsNotCommittedByCounting) {
  Harness leader({.log = {1, 2}, .term = 3, .options = kNoPreVote});
  leader.Lead();  // The new leader has term 4 and appends its empty entry at index 3.
  leader.Step(Harness::Acknowledge(2, Term(4), 2));
  leader.Step(Harness::Acknowledge(3, Term(4), 2));
  EXPECT_EQ(leader.core().commit_index(), Index(0));
  leader.Step(Harness::Acknowledge(2, Term(4), 3));
  EXPECT_EQ(leader.core().commit_index(), Index(3));
}

TEST(RaftPaper542Test, ANewLeaderBeginsWithAnEmptyEntryOfItsTerm) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  const std::vector<Message> appends = leader.Sent(MessageType::kApp);
  ASSERT_EQ(appends.size(), 2u);
  ASSERT_EQ(appends[0].entries.size(), 1u);
  EXPECT_EQ(appends[0].entries[0].id(), Id(1, 1));
  EXPECT_TRUE(appends[0].entries[0].data.empty());
}

// ---- Raft paper, sections 7 and 8: snapshots and reads

TEST(RaftPaper7Test, ASnapshotReplacesALogThatDoesNotReachIt) {
  Harness member({.log = {1}, .term = 1, .options = kNoPreVote});
  member.Step(Harness::SnapshotUpTo(Id(2, 10), {MemberId(1), MemberId(2)}));
  ASSERT_EQ(member.snapshots.size(), 1u);
  EXPECT_EQ(member.core().GetStatus().last, Id(2, 10));
  EXPECT_EQ(member.core().GetStatus().conf_state.voters.size(), 2u);
  EXPECT_EQ(member.Sent(MessageType::kAppResp).back().index, Index(10));
}

TEST(RaftPaper7Test, ASnapshotOfWhatTheLogHoldsOnlyMovesTheCommitIndex) {
  Harness member({.log = {1, 1, 1}, .term = 1, .options = kNoPreVote});
  member.Step(Harness::SnapshotUpTo(Id(1, 2), {MemberId(1), MemberId(2)}));
  EXPECT_TRUE(member.snapshots.empty());
  EXPECT_EQ(member.core().commit_index(), Index(2));
  EXPECT_EQ(member.core().GetStatus().last, Id(1, 3));
}

TEST(RaftPaper8Test, AReadNeedsAHeartbeatQuorumFromAfterItsArrival) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.messages.clear();
  leader.ReadIndex(77);
  EXPECT_TRUE(leader.reads.empty());
  Message echo = Harness::Reply(MessageType::kHeartbeatResp, 2, Term(1));
  // This heartbeat response lacks the read's context, as if it answered a heartbeat that was sent
  // before the read. It must not confirm the read.
  leader.Step(echo);
  EXPECT_TRUE(leader.reads.empty());
  leader.messages.clear();
  leader.Tick();
  echo.context = leader.Sent(MessageType::kHeartbeat)[0].context;
  leader.Step(echo);
  ASSERT_EQ(leader.reads.size(), 1u);
  EXPECT_EQ(leader.reads[0].token, 77u);
  EXPECT_EQ(leader.reads[0].outcome, ReadOutcome::kOk);
  EXPECT_EQ(leader.reads[0].index, Index(1));
}

TEST(RaftPaper8Test, ANewLeaderServesNoReadBeforeItCommitsInItsTerm) {
  Harness alone({.voters = {1}, .options = kNoPreVote});
  alone.auto_persist = false;
  alone.Campaign();
  alone.PersistOne();
  ASSERT_EQ(alone.core().role(), Role::kLeader);
  alone.ReadIndex(1);
  EXPECT_TRUE(alone.reads.empty());
  alone.PersistOne();
  ASSERT_EQ(alone.reads.size(), 1u);
  EXPECT_EQ(alone.reads[0].index, Index(1));
}

// ---- Raft thesis

TEST(RaftThesis310Test, TheSuccessorIsToldToCampaignOnceItHasTheWholeLog) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.core().TransferLeader(MemberId(2));
  leader.Settle();
  EXPECT_TRUE(leader.Sent(MessageType::kTimeoutNow).empty());
  EXPECT_EQ(leader.Propose("x").outcome, ProposeOutcome::kTransferring);
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  EXPECT_EQ(leader.Sent(MessageType::kTimeoutNow).size(), 1u);
}

TEST(RaftThesis310Test, TheSuccessorSkipsThePreVote) {
  CoreSetup setup;  // Pre-vote is enabled by default.
  setup.id = 2;
  Harness member(setup);
  member.Step(Harness::Append(1, 1, Id(0, 0), {1}, 0));
  member.Step(Harness::Reply(MessageType::kTimeoutNow, 1, Term(1)));
  EXPECT_EQ(member.core().role(), Role::kCandidate);
  EXPECT_EQ(member.Sent(MessageType::kVote)[0].context.view(), kCampaignTransfer);
}

TEST(RaftThesis41Test, ASecondConfChangeBeforeTheFirstIsAppliedBecomesAnEmptyEntry) {
  Harness leader({.options = kNoPreVote});
  leader.auto_apply = false;
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.core().AppliedTo(Index(1));
  leader.messages.clear();
  const ConfChange add{.type = ConfChangeType::kAddNode, .node_id = MemberId(4)};
  const Proposal change{EntryType::kConfChange, EncodeConfChange(add)};
  leader.core().Propose({change});
  leader.core().Propose({change});
  leader.Settle();
  const std::vector<Message> appends = leader.Sent(MessageType::kApp);
  ASSERT_FALSE(appends.empty());
  ASSERT_EQ(appends[0].entries.size(), 2u);
  EXPECT_EQ(appends[0].entries[0].type, EntryType::kConfChange);
  EXPECT_EQ(appends[0].entries[1].type, EntryType::kNormal);
  EXPECT_TRUE(appends[0].entries[1].data.empty());
}

TEST(RaftThesis421Test, ALearnerDoesNotCampaign) {
  Harness learner({.id = 4, .learners = {4}, .options = kNoPreVote});
  learner.Tick(100);
  learner.core().Campaign();
  EXPECT_EQ(learner.core().role(), Role::kFollower);
  EXPECT_EQ(learner.core().term(), Term(0));
}

TEST(RaftThesis421Test, ALearnerMayGrantAVote) {
  // A learner must grant its vote when asked. The candidate may have a newer configuration in which
  // the learner is already a voter.
  Harness learner({.id = 4, .learners = {4}, .options = kNoPreVote});
  learner.Step(Harness::VoteRequest(2, 1, Id(0, 0)));
  EXPECT_FALSE(learner.Sent(MessageType::kVoteResp)[0].reject);
}

TEST(RaftThesis423Test, AMemberThatHearsItsLeaderIgnoresCandidates) {
  Harness member({.options = kNoPreVote});
  member.Step(Harness::Append(2, 1, Id(0, 0), {1}, 0));
  member.Step(Harness::VoteRequest(3, 5, Id(5, 9)));
  EXPECT_TRUE(member.Sent(MessageType::kVoteResp).empty());
  EXPECT_EQ(member.core().term(), Term(1));
  Message transfer = Harness::VoteRequest(3, 5, Id(5, 9));
  transfer.context = Buffer::Static(kCampaignTransfer);
  member.Step(transfer);
  EXPECT_FALSE(member.Sent(MessageType::kVoteResp)[0].reject);
}

TEST(RaftThesis62Test, ALeaderWithoutAMajorityStepsDown) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Tick(9);
  EXPECT_EQ(leader.core().role(), Role::kLeader);
  leader.Tick(1);
  EXPECT_EQ(leader.core().role(), Role::kFollower);
}

TEST(RaftThesis96Test, AGrantedPreVoteDoesNotStartTheProposedTerm) {
  Harness member({.term = 7});
  member.Step(Harness::VoteRequest(2, 8, Id(0, 0), /*pre_vote=*/true));
  const std::vector<Message> responses = member.Sent(MessageType::kPreVoteResp);
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_FALSE(responses[0].reject);
  EXPECT_EQ(responses[0].term, Term(8));
  EXPECT_EQ(member.core().term(), Term(7));
  EXPECT_EQ(member.core().GetStatus().vote, kNoMember);
}

TEST(RaftThesis96Test, APreCandidateWithoutAMajorityKeepsItsTerm) {
  Harness member((CoreSetup()));
  member.Tick(200);
  EXPECT_EQ(member.core().role(), Role::kPreCandidate);
  EXPECT_EQ(member.core().term(), Term(0));
}

TEST(RaftThesis96Test, APreVoteOfAnOldTermIsRejectedWithTheNewTerm) {
  Harness member({.term = 5});
  member.Step(Harness::VoteRequest(2, 3, Id(9, 9), /*pre_vote=*/true));
  const std::vector<Message> responses = member.Sent(MessageType::kPreVoteResp);
  ASSERT_EQ(responses.size(), 1u);
  EXPECT_TRUE(responses[0].reject);
  EXPECT_EQ(responses[0].term, Term(5));
}

TEST(RaftThesis1021Test, ALeaderSendsBeforeItsOwnDiskHasTheEntry) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.messages.clear();
  leader.auto_persist = false;
  leader.Propose("x");
  EXPECT_FALSE(leader.Sent(MessageType::kApp).empty());
  EXPECT_EQ(leader.core().commit_index(), Index(1));
}

TEST(RaftThesis1021Test, AMajorityWithoutTheLeadersDiskCommits) {
  Harness leader({.options = kNoPreVote});
  leader.Lead();
  leader.Step(Harness::Acknowledge(2, Term(1), 1));
  leader.auto_persist = false;
  leader.Propose("x");
  leader.Step(Harness::Acknowledge(2, Term(1), 2));
  EXPECT_EQ(leader.core().commit_index(), Index(1));
  leader.Step(Harness::Acknowledge(3, Term(1), 2));
  EXPECT_EQ(leader.core().commit_index(), Index(2));
  // The entry is committed, but the leader does not apply it until its own disk write has finished.
  EXPECT_EQ(leader.committed.size(), 1u);
  leader.PersistOne();
  EXPECT_EQ(leader.committed.size(), 2u);
}

}  // namespace
}  // namespace mainstay::raft
