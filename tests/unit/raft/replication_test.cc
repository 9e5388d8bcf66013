// Tests what a leader sends to followers that lag, fail or reconnect, and how a follower answers
// appends and snapshots that it cannot use. paper_test.cc has the basic rules of replication.
#include <gtest/gtest.h>

#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {
namespace replication {

using enum MessageType;

// Member 1 leads. Member 2 is healthy, and the tests watch member 3.
class LeaderReplicationTest : public testing::Test {
 protected:
  static constexpr MemberId kWatched{3}, kStranger{9};
  // For each append, the index of the preceding entry and the number of entries.
  using Appends = std::vector<std::pair<uint64_t, size_t>>;

  // Both followers have acknowledged the leader's first entry.
  void Start(const CoreOptions& options = {}) {
    leader_.emplace(CoreSetup{.options = options}).Lead();
    Acknowledge(2, 1);
    Acknowledge(3, 1);
    leader_->messages.clear();
  }
  // The leader has committed the entries up to 9. Member 3 has only the first, and is probed.
  void StartWithBacklog(const CoreOptions& options = {}) {
    Start(options);
    for (uint64_t index = 2; index <= 9; ++index) {
      leader_->Propose("data");
      Acknowledge(2, index);
    }
    core().ReportUnreachable(kWatched);
    leader_->messages.clear();
  }
  // The backlog is being read from the WAL. The window holds two messages of two entries.
  void StartReading() {
    StartWithBacklog({.message_bytes_max = 8, .inflight_count_max = 2, .tail_bytes_max = 1});
    Acknowledge(3, 1);
    ASSERT_EQ(leader_->log_requests.size(), 1u);
    leader_->messages.clear();
  }
  // The log is compacted up to entry 5, and the leader has asked for a snapshot.
  void StartNeedingSnapshot() {
    StartWithBacklog();
    core().CompactLog(Index(5));
    AnswerHeartbeat();
    ASSERT_EQ(std::exchange(leader_->snapshot_requests, {}), std::vector{kWatched});
  }

  Core& core() { return leader_->core(); }
  PeerStatus Watched() { return core().GetStatus().peers.at(2); }
  void Acknowledge(uint64_t from, uint64_t index) {
    leader_->Step(CoreHarness::Acknowledge(from, core().term(), index));
  }
  void Reject(uint64_t index, EntryId hint) {
    Message rejection = CoreHarness::Acknowledge(3, core().term(), index);
    rejection.reject = true;
    rejection.reject_hint = hint.index;
    rejection.log_term = hint.term;
    leader_->Step(rejection);
  }
  void AnswerHeartbeat() { leader_->Step(CoreHarness::Reply(kHeartbeatResp, 3, core().term())); }
  void SendSnapshot(MemberId to = kWatched) {
    core().SendSnapshot(to, {.meta = {.index = Index(7), .term = Term(1)}});
    leader_->Settle();
  }
  // Completes the pending WAL read with entries that have these payloads.
  void CompleteRead(const std::vector<std::string>& payloads, Term term = Term(1)) {
    const LogRequest request = std::exchange(leader_->log_requests, {}).at(0);
    std::vector<Entry> entries;
    for (const std::string& data : payloads) {
      entries.push_back({term, request.first + entries.size(), {}, Buffer::Copy(data)});
    }
    core().LogRead(request, std::move(entries));
    leader_->Settle();
  }
  // Returns the appends that member 3 has been sent since the last call.
  Appends SentAppends() {
    leader_->Settle();
    Appends out;
    for (const Message& append : leader_->Sent(kApp)) {
      if (append.to == kWatched) {
        out.emplace_back(append.index.value(), append.entries.size());
      }
    }
    return out;
  }

  std::optional<CoreHarness> leader_;
};

TEST_F(LeaderReplicationTest, HeartbeatsKeepTheirInterval) {
  Start({.heartbeat_ticks = 3});
  for (int tick = 1; tick <= 9; ++tick) {
    leader_->Tick();
    EXPECT_EQ(leader_->Sent(kHeartbeat).size(), tick % 3 == 0 ? 2u : 0u) << tick;
  }
}

TEST_F(LeaderReplicationTest, OnlyTheFirstWellFormedChangeOfABatchIsAppended) {
  Start();
  const Proposal change{EntryType::kConfChange, EncodeConfChange({.node_id = MemberId(4)})};
  core().Propose({{EntryType::kConfChange, Buffer::Static("\xff")}, change, change});
  leader_->Settle();
  const std::vector<Entry> expected = {
      {Term(1), Index(2)}, {Term(1), Index(3), change.type, change.data}, {Term(1), Index(4)}};
  EXPECT_EQ(leader_->Sent(kApp).at(0).entries, expected);
}

TEST_F(LeaderReplicationTest, AnEmptyProposalIsAcceptedEvenAboveTheLimitOfTheBacklog) {
  Start({.uncommitted_bytes_max = 2});
  leader_->Propose("data");
  EXPECT_EQ(leader_->Propose("x").outcome, ProposeOutcome::kTooMuchUncommitted);
  EXPECT_EQ(leader_->Propose("").outcome, ProposeOutcome::kAccepted);
}

TEST_F(LeaderReplicationTest, NoEmptyAppendFollowsOneThatHasEntries) {
  Start();
  core().Propose({{}});
  AnswerHeartbeat();
  EXPECT_EQ(SentAppends(), (Appends{{1, 1}}));
}

TEST_F(LeaderReplicationTest, AFollowerWithAFullWindowIsOnlyAskedWhatHasArrived) {
  Start({.inflight_count_max = 1});
  leader_->Propose("a");
  leader_->Propose("b");
  AnswerHeartbeat();
  EXPECT_EQ(SentAppends(), (Appends{{1, 1}, {2, 0}}));
}

TEST_F(LeaderReplicationTest, AFollowerThatIsNoLongerRelayedHasTheWholeWindowAgain) {
  Start({.message_bytes_max = 4});
  core().ReportRelayed(kWatched, true);
  core().ReportRelayed(kWatched, false);
  for (int i = 0; i < 4; ++i) {
    leader_->Propose("data");
  }
  EXPECT_EQ(Watched().inflight_count, 4u);
}

TEST_F(LeaderReplicationTest, ImpossibleAndOutdatedResponsesAreIgnored) {
  Start();
  Acknowledge(kStranger.value(), 1);
  Acknowledge(3, 2);
  Reject(1, Id(0, 0));
  EXPECT_EQ(Watched().match, Index(1));
  EXPECT_STREQ(Watched().state, "replicate");
  EXPECT_EQ(SentAppends(), Appends());
}

TEST_F(LeaderReplicationTest, AHintWithAnUnknownTermRulesOutNoEntry) {
  leader_.emplace(CoreSetup{.log = {1, 1, 1, 1}, .term = 1}).Lead();
  Reject(4, Id(0, 2));
  EXPECT_EQ(SentAppends(), (Appends{{4, 1}, {2, 3}}));
}

TEST_F(LeaderReplicationTest, AProbedFollowerGetsNoCommitIndexUntilItAnswersAHeartbeat) {
  Start();
  leader_->auto_persist = false;
  leader_->Propose("x");
  Acknowledge(3, 2);
  core().ReportUnreachable(kWatched);
  leader_->messages.clear();
  Acknowledge(2, 2);
  ASSERT_EQ(core().commit_index(), Index(2));
  EXPECT_EQ(SentAppends(), Appends());
  AnswerHeartbeat();
  EXPECT_EQ(SentAppends(), (Appends{{2, 0}}));
}

TEST_F(LeaderReplicationTest, AnAcknowledgmentThatCommitsNothingSendsNothingToOtherFollowers) {
  Start();
  leader_->Propose("a");
  leader_->Propose("b");
  Acknowledge(3, 2);
  core().ReportUnreachable(kWatched);
  leader_->messages.clear();
  Acknowledge(2, 2);
  EXPECT_EQ(SentAppends(), Appends());
}

TEST_F(LeaderReplicationTest, ANewConnectionIsProbedAtOnceUnlessTheLogsAreKnownToMatch) {
  StartWithBacklog();
  core().ReportConnected(kWatched);
  EXPECT_EQ(SentAppends(), (Appends{{1, 8}}));
  core().ReportConnected(kWatched);
  EXPECT_EQ(SentAppends(), (Appends{{9, 0}}));
  Acknowledge(3, 9);
  leader_->messages.clear();
  core().ReportConnected(kWatched);
  EXPECT_EQ(SentAppends(), Appends());
}

TEST_F(LeaderReplicationTest, ALeaderNeverProbesItself) {
  Start();
  core().ReportUnreachable(MemberId(1));
  EXPECT_STREQ(core().GetStatus().peers.at(0).state, "replicate");
}

TEST_F(LeaderReplicationTest, ASuccessorGetsItsMissingEntriesAtOnceAndIsThenToldOnce) {
  StartWithBacklog();
  core().TransferLeader(kWatched);
  EXPECT_EQ(SentAppends(), (Appends{{1, 8}}));
  Acknowledge(3, 9);
  Acknowledge(3, 9);
  EXPECT_EQ(leader_->Sent(kTimeoutNow).size(), 1u);
}

TEST_F(LeaderReplicationTest, ASuccessorThatFailedToTakeOverIsNotReportedAsActive) {
  Start();
  core().TransferLeader(kWatched);
  leader_->Tick(CoreOptions().election_ticks);
  EXPECT_TRUE(core().GetStatus().peers.at(1).recent_active);
  EXPECT_FALSE(Watched().recent_active);
}

TEST_F(LeaderReplicationTest, TheWalIsNotReadForAFollowerWithAFullWindow) {
  StartReading();
  CompleteRead({"data", "data", "data", "data"});
  AnswerHeartbeat();
  EXPECT_EQ(SentAppends(), (Appends{{1, 2}, {3, 2}, {5, 0}}));
  EXPECT_TRUE(leader_->log_requests.empty());
}

TEST_F(LeaderReplicationTest, ReadingAnOversizedOrReplacedEntryCausesNoEmptyAppend) {
  StartReading();
  CompleteRead({"more than a message"});
  CompleteRead({"data"}, Term(7));
  EXPECT_EQ(SentAppends(), (Appends{{1, 1}}));
}

TEST_F(LeaderReplicationTest, EntriesFromTheWalAreDroppedIfTheFollowerBecameUnreachable) {
  StartReading();
  core().ReportUnreachable(kWatched);
  CompleteRead({"data"});
  EXPECT_EQ(SentAppends(), Appends());
}

TEST_F(LeaderReplicationTest, AFailedReadOfAnEarlierTermCausesNoSnapshot) {
  StartReading();
  const LogRequest request = leader_->log_requests.at(0);
  core().StepDown();
  core().LogRead(request, {});
  leader_->Lead();
  core().Step(CoreHarness::Acknowledge(3, Term(2), 1));
  core().LogRead(request, {});
  leader_->Settle();
  EXPECT_TRUE(leader_->snapshot_requests.empty());
}

TEST_F(LeaderReplicationTest, NoSnapshotIsMadeForASilentFollower) {
  StartWithBacklog();
  core().CompactLog(Index(5));
  leader_->Tick(CoreOptions().election_ticks);
  leader_->Propose("x");
  EXPECT_TRUE(leader_->snapshot_requests.empty());
  AnswerHeartbeat();
  EXPECT_EQ(leader_->snapshot_requests, std::vector{kWatched});
}

TEST_F(LeaderReplicationTest, SnapshotsAndReportsThatNobodyAskedForAreIgnored) {
  Start();
  for (const MemberId peer : {kWatched, kStranger}) {
    SendSnapshot(peer);
    core().ReportSnapshot(peer, true);
  }
  EXPECT_TRUE(leader_->messages.empty());
  EXPECT_STREQ(Watched().state, "replicate");
}

TEST_F(LeaderReplicationTest, ASnapshotThatCouldNotBeMadeIsNotRequestedForEachProposal) {
  StartNeedingSnapshot();
  core().ReportSnapshot(kWatched, false);
  leader_->Propose("x");
  EXPECT_TRUE(leader_->snapshot_requests.empty());
}

TEST_F(LeaderReplicationTest, AfterASnapshotTheNextResponseLeadsToAProbeOrToAnotherSnapshot) {
  for (const bool delivered : {true, false}) {
    StartNeedingSnapshot();
    SendSnapshot();
    core().ReportSnapshot(kWatched, delivered);
    leader_->Propose("x");
    EXPECT_EQ(SentAppends(), Appends());
    EXPECT_TRUE(leader_->snapshot_requests.empty());
    leader_->Tick();
    AnswerHeartbeat();
    EXPECT_EQ(SentAppends(), (delivered ? Appends{{7, 3}} : Appends()));
    EXPECT_EQ(leader_->snapshot_requests.size(), delivered ? 0u : 1u);
  }
}

TEST_F(LeaderReplicationTest, ASnapshotInFlightPausesAppendsUntilTheLogReachesTheFollower) {
  StartNeedingSnapshot();
  SendSnapshot();
  core().ReportUnreachable(kWatched);
  Acknowledge(3, 4);
  EXPECT_STREQ(Watched().state, "snapshot");
  Acknowledge(3, 5);
  EXPECT_EQ(SentAppends(), (Appends{{5, 4}}));
}

TEST(FollowerReplicationTest, MalformedMessagesAreDropped) {
  CoreHarness member({});
  member.Step(CoreHarness::Append(2, 3, Id(0, 0), {2, 1}, 0));
  member.Step(CoreHarness::Reply(kSnap, 2, Term(3)));
  EXPECT_EQ(member.core().GetStatus().last, Id(0, 0));
  EXPECT_TRUE(member.messages.empty());
}

TEST(FollowerReplicationTest, AnAppendOfCompactedEntriesIsAnsweredWithTheCommitIndex) {
  CoreHarness member({.log = {1, 2, 2, 2}, .term = 2, .commit = 3, .applied = 3});
  member.core().CompactLog(Index(3));
  member.Step(CoreHarness::Append(2, 2, Id(0, 0), {1}, 3));
  const Message response = member.Sent(kAppResp).at(0);
  EXPECT_FALSE(response.reject);
  EXPECT_EQ(response.index, Index(3));
}

TEST(FollowerReplicationTest, ACompactedEntryOfUnknownTermContradictsNoLeader) {
  Core core({.id = MemberId(1)}, {.compacted = Id(0, 5), .applied = Index(5)});
  core.Step(CoreHarness::Append(2, 3, Id(2, 5), {}, 5));
  EXPECT_EQ(core.TakeOutput().conflict, std::nullopt);
}

TEST(FollowerReplicationTest, RepeatedEntriesAreAcknowledgedEvenIfTheyOnlyCommit) {
  CoreHarness member({});
  member.Step(CoreHarness::Append(2, 1, Id(0, 0), {1}, 0));
  member.Step(CoreHarness::Append(2, 1, Id(0, 0), {1}, 1));
  EXPECT_EQ(member.Sent(kAppResp).size(), 2u);
}

TEST(FollowerReplicationTest, OnlyANewConnectionToTheLeaderRepeatsARead) {
  CoreHarness member({});
  member.Step(CoreHarness::Reply(kHeartbeat, 2, Term(1)));
  member.ReadIndex(1);
  member.core().ReportConnected(MemberId(3));
  member.Settle();
  EXPECT_EQ(member.Sent(kReadIndex).size(), 1u);
}

TEST(FollowerReplicationTest, AnUnusedSnapshotIsAnsweredWithTheCommitIndex) {
  const MemberId self(1), leader(2);
  const std::tuple<const char*, EntryId, std::vector<MemberId>, uint64_t> cases[] = {
      {"compacted", Id(1, 1), {self, leader}, 2},
      {"committed with another term", Id(2, 2), {self, leader}, 2},
      {"in the log", Id(1, 3), {self, leader}, 3},
      {"without this member", Id(1, 9), {leader}, 2},
      {"with an invalid configuration", Id(1, 9), {kNoMember, self}, 2}};
  for (const auto& [name, last, voters, commit] : cases) {
    CoreHarness member({.log = {1, 1, 1, 1}, .term = 1, .commit = 2, .applied = 2});
    member.core().CompactLog(Index(2));
    member.Step(CoreHarness::SnapshotUpTo(last, voters));
    EXPECT_TRUE(member.snapshots.empty()) << name;
    EXPECT_EQ(member.Sent(kAppResp).at(0).index, Index(commit)) << name;
  }
}

TEST(FollowerReplicationTest, ASnapshotReplacesTheEntriesThatAreReadBackToBeApplied) {
  for (const bool read_has_ended : {true, false}) {
    CoreHarness member({.options = {.tail_bytes_max = 1, .apply_bytes_max = 1}});
    member.Step(CoreHarness::Append(2, 1, Id(0, 0), {1, 1}, 2));
    const LogRequest request = member.log_requests.at(0);
    if (read_has_ended) {
      member.core().LogRead(request, {{Term(1), Index(2)}});
    }
    member.Step(CoreHarness::SnapshotUpTo(Id(1, 9), {MemberId(1), MemberId(2)}));
    EXPECT_EQ(member.committed.back().index, Index(1));
    member.Step(CoreHarness::Append(2, 1, Id(1, 9), {1, 1}, 11));
    EXPECT_EQ(member.log_requests.back().first, Index(11));
  }
}

}  // namespace replication
}  // namespace
}  // namespace mainstay::raft
