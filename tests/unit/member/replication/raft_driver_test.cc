// Tests that RaftDriver passes proposals and reads through Raft in order, replies to each exactly
// once, and enforces their timeouts. The test takes the place of the WAL thread (Persist()) and of
// the apply thread (Apply()).
#include "member/replication/raft_driver.h"

#include <gtest/gtest.h>

#include <map>

#include "member/replication/message_extension.h"
#include "member/replication/snapshot_file.h"
#include "member/replication/wal_task.h"
#include "member/request/entry_codec.h"
#include "member/request/reply.h"
#include "raft/codec.h"
#include "tests/unit/member/context_fixture.h"
#include "tests/unit/member/memory_log.h"

namespace mainstay::member {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr MemberId kDriven{7};

class RecordingSink : public ReplySink {
 public:
  void Deliver(uint64_t a, Reply&& reply) override {
    EXPECT_FALSE(by_call.contains(a)) << "replied twice: " << a;
    by_call[a] = reply.error;
    last = a;
  }
  void Flush() override { ++flushes; }
  std::map<uint64_t, Error> by_call;
  uint64_t last = 0;
  int flushes = 0;
};

class ConnectedPeers : public testing::SilentPeers {
 public:
  MonoTime ActiveSince(MemberId) const override { return MonoTime{0}; }
  void Send(std::vector<raft::Message> messages) override {
    for (raft::Message& message : messages) {
      by_type[message.type].push_back(std::move(message));
    }
  }
  std::map<raft::MessageType, std::vector<raft::Message>> by_type;
};

class RaftDriverTest : public ContextFixture<ConnectedPeers>, public ReplicationHost {
 protected:
  void OnSnapshotNeeded(MemberId peer) override {
    driver_->Notify({PeerEvent::Kind::kSnapshotFailed, peer});
  }
  Status OnConflict(raft::Conflict) override { return DataLoss("conflict"); }
  void OnHandedOver(Term, MonoTime) override {}
  PinnedState PinState() override { std::abort(); }
  Status AdmitSnapshot(MemberId, Index, int64_t) override { std::abort(); }

  void Make(std::vector<MemberId> voters) {
    raft::CoreOptions core;
    core.id = kDriven;
    core.seed = 1;
    core.tail_bytes_max = tail_bytes_max_;
    core.apply_bytes_max = apply_bytes_max_;
    raft::InitialState initial;
    initial.conf_state.voters = std::move(voters);
    driver_ = std::make_unique<RaftDriver>(context_, *this, log_, core, initial, nullptr);
  }

  void Run() {
    while (driver_->RunOnce()) {
    }
  }
  // Acts as the WAL thread: appends and syncs everything in the WAL queue.
  void Persist() {
    std::vector<WalItem> items;
    shared_.wal_queue.PopAll(&items);
    for (const WalItem& item : items) {
      EXPECT_TRUE(log_.Append(item.entries, item.hard_state).ok());
      EXPECT_TRUE(log_.Sync().ok());
      shared_.persisted_seq.store(item.seq);
    }
    Run();
  }
  // Acts as the apply thread: marks the entries in the apply queue as applied, and returns all
  // items.
  std::vector<ApplyItem> Apply() {
    std::vector<ApplyItem> items;
    shared_.apply_queue.PopAll(&items);
    for (const ApplyItem& item : items) {
      if (item.kind == ApplyItem::Kind::kEntry) {
        shared_.applied_index.store(item.entry.index.value());
      }
    }
    Run();
    return items;
  }
  // Replies to the request that waits for `item`, as the apply thread would. Returns the request's
  // call number.
  uint64_t Respond(ApplyItem& item) {
    item.waiter.value().responder.Send(Error::kOk);
    return replies_.last;
  }
  void Lead() {
    Run();
    for (int i = 0; i < 5; ++i) {
      Persist();
      Apply();
    }
    ASSERT_TRUE(shared_.leadership.leads());
  }
  PendingProposal Request(uint64_t call) {
    PendingProposal p;
    p.waiter.id = 1000 + call;
    p.waiter.kind = 4;
    p.waiter.started = clock_.Now();
    p.waiter.deadline = clock_.Now() + options_.request_timeout();
    p.waiter.responder = {&replies_, call};
    EntryHeader header;
    header.id = p.waiter.id;
    p.data = EncodeEntry(header, 4, "x");
    return p;
  }
  void Propose(uint64_t call) {
    PendingProposal p = Request(call);
    driver_->proposals().Submit({&p, 1});
  }
  void Read(uint64_t call) { driver_->reads().Submit({&replies_, call}); }
  void Pass(std::chrono::nanoseconds span) {
    for (std::chrono::nanoseconds t{0}; t < span; t += options_.heartbeat) {
      clock_.Advance(options_.heartbeat);
      Run();
    }
  }

  RecordingSink replies_;
  std::unique_ptr<RaftDriver> driver_;
  LogDisk disk_;
  MemoryLog log_{disk_};
  size_t tail_bytes_max_ = 32 << 20;
  size_t apply_bytes_max_ = 64 << 20;
};

TEST_F(RaftDriverTest, SoleVoterLeadsWithoutWaitingForATimeout) {
  Make({kDriven});
  Lead();
  EXPECT_EQ(shared_.leadership.leader().value(), kDriven.value());
  EXPECT_EQ(shared_.commit_index.load(), 1u) << "the empty entry of its term";
}

TEST_F(RaftDriverTest, ProposalReachesApplyWithItsWaiterOnlyAfterTheSync) {
  Make({kDriven});
  Lead();
  Propose(1);
  Run();
  EXPECT_TRUE(Apply().empty()) << "not on disk yet, so not committed";
  Persist();
  std::vector<ApplyItem> items = Apply();
  ASSERT_EQ(items.size(), 1u);
  ASSERT_TRUE(items[0].waiter.has_value());
  EXPECT_TRUE(replies_.by_call.empty()) << "only the apply thread replies";
  EXPECT_EQ(Respond(items[0]), 1u);
  EXPECT_EQ(PeekRequestId(items[0].entry.data.view()), 1001u);
}

TEST_F(RaftDriverTest, ProposalsKeepTheirOrder) {
  Make({kDriven});
  Lead();
  for (uint64_t call = 1; call <= 100; ++call) {
    Propose(call);
    if (call % 7 == 0) {
      Run();
    }
  }
  Run();
  Persist();
  std::vector<ApplyItem> items = Apply();
  ASSERT_EQ(items.size(), 100u);
  for (uint64_t i = 0; i < 100; ++i) {
    EXPECT_EQ(Respond(items[i]), i + 1);
    EXPECT_EQ(items[i].entry.index.value(), 2 + i);
  }
}

TEST_F(RaftDriverTest, ProposalWithoutALeaderFailsWithDeadlineExceeded) {
  Make({kDriven, MemberId(8), MemberId(9)});
  Run();
  Propose(1);
  Pass(options_.request_timeout() - milliseconds(200));
  EXPECT_TRUE(replies_.by_call.empty());
  Pass(milliseconds(500));
  EXPECT_EQ(replies_.by_call[1], Error::kContextDeadlineExceeded);
}

TEST_F(RaftDriverTest, ProposalThatIsNeverSyncedTimesOut) {
  Make({kDriven});
  Lead();
  Propose(1);
  Pass(options_.request_timeout() + milliseconds(200));
  EXPECT_EQ(replies_.by_call[1], Error::kTimeout);
  Persist();
  std::vector<ApplyItem> items = Apply();
  ASSERT_EQ(items.size(), 1u) << "it may still be applied";
  EXPECT_FALSE(items[0].waiter.has_value()) << "but it gets no second reply";
}

TEST_F(RaftDriverTest, ProposalJustBeforeAnElectionTimesOutDueToLeaderFailure) {
  Make({kDriven});
  options_.initial_election_tick_advance = false;
  PendingProposal early = Request(1);
  early.waiter.deadline = clock_.Now() + seconds(60);
  driver_->proposals().Submit({&early, 1});
  // Let the only voter elect itself, and then simulate a hung disk by no longer calling Persist().
  // The proposal never commits and times out. As in etcd, the error must blame a leader failure,
  // because the proposal was made just before the election.
  Pass(milliseconds(1500));
  for (int i = 0; i < 30 && !shared_.leadership.leads(); ++i) {
    Pass(milliseconds(100));
    Persist();
  }
  ASSERT_TRUE(shared_.leadership.leads());
  Pass(seconds(61));
  EXPECT_EQ(replies_.by_call[1], Error::kTimeoutDueToLeaderFail);
}

TEST_F(RaftDriverTest, FencedProposalIsRejectedInAnotherTerm) {
  Make({kDriven});
  Lead();
  const Term term(shared_.leadership.term().value());
  PendingProposal stale = Request(1);
  stale.only_term = term.Next();
  PendingProposal fresh = Request(2);
  fresh.only_term = term;
  std::vector<PendingProposal> both;
  both.push_back(std::move(stale));
  both.push_back(std::move(fresh));
  driver_->proposals().Submit(both);
  Run();
  EXPECT_EQ(replies_.by_call[1], Error::kNotLeader);
  Persist();
  std::vector<ApplyItem> items = Apply();
  ASSERT_EQ(items.size(), 1u);
  EXPECT_EQ(Respond(items[0]), 2u);
}

TEST_F(RaftDriverTest, ReadsOfOneRoundReachApplyTogether) {
  Make({kDriven});
  Lead();
  Read(1);
  Read(2);
  Run();
  std::vector<ApplyItem> items = Apply();
  ASSERT_EQ(items.size(), 1u);
  ASSERT_EQ(items[0].kind, ApplyItem::Kind::kReads);
  EXPECT_EQ(items[0].reads->index.value(), shared_.commit_index.load());
  EXPECT_EQ(items[0].reads->reads.size(), 2u);
  for (PendingRead& read : items[0].reads->reads) {
    read.responder.Send(Error::kOk);
  }
}

TEST_F(RaftDriverTest, ReadsWithoutALeaderTimeOut) {
  Make({kDriven, MemberId(8), MemberId(9)});
  Run();
  Read(1);
  Pass(options_.request_timeout() + milliseconds(300));
  EXPECT_EQ(replies_.by_call[1], Error::kTimeout);
  EXPECT_EQ(shared_.reads_pending.load(), 0u);
}

TEST_F(RaftDriverTest, InlineReadsBeginWithTheFirstEntryOfTheTerm) {
  Make({kDriven});
  Run();
  EXPECT_EQ(shared_.leadership.sole_voter_from().value(), 0u);
  Lead();
  EXPECT_EQ(shared_.leadership.sole_voter_from().value(), 1u);
}

TEST_F(RaftDriverTest, ConfChangeGetsAReplyAndEndsInlineReads) {
  Make({kDriven});
  Lead();
  raft::ConfChange add;
  add.id = 5;
  add.type = raft::ConfChangeType::kAddNode;
  add.node_id = MemberId(8);
  PendingProposal p;
  p.type = raft::EntryType::kConfChange;
  p.data = raft::EncodeConfChange(add);
  p.waiter.id = 5;
  p.waiter.responder = {&replies_, 9};
  driver_->proposals().Submit({&p, 1});
  Run();
  Persist();
  std::vector<ApplyItem> items;
  shared_.apply_queue.PopAll(&items);
  ASSERT_EQ(items.size(), 1u);
  EXPECT_EQ(Respond(items[0]), 9u);
  driver_->Configure({add, items[0].entry.index});
  Run();
  EXPECT_TRUE(driver_->ConsumeConfigured());
  EXPECT_FALSE(driver_->ConsumeConfigured());
  EXPECT_EQ(shared_.leadership.sole_voter_from().value(), 0u);
}

TEST_F(RaftDriverTest, TicksMissedDuringAPauseAreSkipped) {
  Make({kDriven, MemberId(8), MemberId(9)});
  Run();
  clock_.Advance(seconds(100));
  Run();
  std::vector<WalItem> items;
  shared_.wal_queue.PopAll(&items);
  EXPECT_TRUE(items.empty()) << "one late tick is no reason to campaign";
  EXPECT_EQ(driver_->NextWake(), clock_.Now() + options_.heartbeat);
}

TEST_F(RaftDriverTest, StopFailsAllPendingRequests) {
  Make({kDriven, MemberId(8), MemberId(9)});
  Run();
  Propose(1);
  Run();
  Propose(2);
  Read(3);
  driver_->FailAll(Error::kStopped);
  EXPECT_EQ(replies_.by_call.size(), 3u);
  for (const auto& [call, error] : replies_.by_call) {
    EXPECT_EQ(error, Error::kStopped) << call;
  }
  EXPECT_GE(replies_.flushes, 1);
}

TEST_F(RaftDriverTest, EvictedEntriesAreReadFromTheWalForApply) {
  tail_bytes_max_ = 500;
  apply_bytes_max_ = 500;
  Make({kDriven});
  Lead();
  for (uint64_t call = 1; call <= 200; ++call) {
    Propose(call);
  }
  Run();
  Persist();
  uint64_t next = 2;
  for (int round = 0; round < 1000 && next < 202; ++round) {
    for (ApplyItem& item : Apply()) {
      EXPECT_EQ(item.entry.index.value(), next++);
      ASSERT_TRUE(item.waiter.has_value());
      EXPECT_EQ(PeekRequestId(item.entry.data.view()), 1000 + Respond(item));
    }
    pool_.Run();
    Run();
  }
  EXPECT_EQ(next, 202u);
}

TEST_F(RaftDriverTest, FullInboxRejectsTheExcessProposals) {
  Make({kDriven});
  std::vector<PendingProposal> many(kProposalsPendingMax + 10);
  many.back() = Request(1);
  driver_->proposals().Submit(many);
  EXPECT_EQ(driver_->proposals().inbox_size(), kProposalsPendingMax);
  EXPECT_EQ(replies_.by_call.at(1), Error::kTooManyRequests);
}

TEST_F(RaftDriverTest, RequestsAfterTheStopGetAReply) {
  Make({kDriven});
  driver_->FailAll(Error::kStopped);
  Propose(1);
  Read(2);
  driver_->transfers().Submit(kDriven, seconds(1), {&replies_, 3});
  EXPECT_EQ(replies_.by_call.size(), 3u);
}

TEST_F(RaftDriverTest, InvalidLeadershipTransfersFailWithSpecificErrors) {
  Make({kDriven});
  auto transfer = [this, call = uint64_t{0}](MemberId to) mutable {
    driver_->transfers().Submit(to, seconds(1), {&replies_, ++call});
    Run();
    return replies_.by_call.at(call);
  };
  EXPECT_EQ(transfer(MemberId(8)), Error::kNotLeader);
  Lead();
  EXPECT_EQ(transfer(kDriven), Error::kOk);
  EXPECT_EQ(transfer(MemberId(8)), Error::kBadLeaderTransferee);
  EXPECT_EQ(transfer(raft::kNoMember), Error::kUnhealthy);
}

TEST_F(RaftDriverTest, SnapshotReachesApplyOnlyAfterTheLogHasSwitchedToIt) {
  Make({kDriven, MemberId(8), MemberId(9)});
  const auto install = [this] {
    IncomingSnapshot incoming;
    incoming.prepared = std::make_shared<PreparedStore>();
    incoming.prepared->meta.conf_state.voters = {kDriven, MemberId(8), MemberId(9)};
    incoming.prepared->meta.index = Index(50);
    incoming.prepared->meta.term = incoming.message.term = Term(2);
    incoming.message.type = raft::MessageType::kSnap;
    incoming.message.from = MemberId(8);
    incoming.message.to = kDriven;
    incoming.message.snapshot = raft::Snapshot{.meta = incoming.prepared->meta};
    std::optional<bool> taken;
    incoming.decided = [&](std::shared_ptr<PreparedStore> unwanted) { taken = !unwanted; };
    driver_->snapshots().Install(std::move(incoming));
    Run();
    return taken;
  };
  EXPECT_EQ(install(), true);
  EXPECT_TRUE(Apply().empty());
  Persist();
  EXPECT_EQ(Apply().at(0).kind, ApplyItem::Kind::kInstall);
  EXPECT_EQ(install(), false) << "a store that is not needed is returned to the caller";
}

TEST_F(RaftDriverTest, LargeForwardedProposalsAreLimitedInBytes) {
  Make({kDriven, MemberId(8), MemberId(9)});
  raft::Message forwarded;
  forwarded.type = raft::MessageType::kProp;
  forwarded.from = MemberId(8);
  forwarded.to = kDriven;
  forwarded.entries.push_back({.data = Buffer::Copy(std::string(1 << 20, 'x'))});
  int taken = 0;
  while (driver_->Step(forwarded)) {
    ++taken;
  }
  EXPECT_EQ(taken, 256) << "in the inbox";
  Run();
  EXPECT_EQ(driver_->pending_count(), 64U) << "held while there is no leader";
  EXPECT_TRUE(driver_->Step(forwarded));
}

class StampTest : public RaftDriverTest {
 protected:
  using Type = raft::MessageType;
  static constexpr MemberId kPeer{8};

  StampTest() { Make({kDriven, kPeer, MemberId(9)}); }
  ~StampTest() override { driver_->FailAll(Error::kStopped); }
  void Receive(raft::Message message) {
    message.from = kPeer;
    message.to = kDriven;
    EXPECT_TRUE(driver_->Step(std::move(message)));
    Run();
    Persist();
  }
  // Returns the batches that the member has forwarded since the last call.
  std::vector<raft::Message> Forwarded() {
    Run();
    return std::exchange(peers_.by_type[Type::kProp], {});
  }
  // Lets `count` ticks pass, each after `heartbeat_`.
  void Follow(int count) {
    for (int i = 0; i < count; ++i) {
      Receive(heartbeat_);
      for (const raft::Message& probe : std::exchange(peers_.by_type[Type::kReadIndex], {})) {
        if (probes_arrive_) {
          Receive(
              {.type = Type::kReadIndexResp, .term = heartbeat_.term, .entries = probe.entries});
        }
      }
      Pass(options_.heartbeat);
    }
  }
  // Appends an empty entry of the term of `heartbeat_` after `previous`.
  void Append(raft::EntryId previous, bool commits) {
    Receive({.type = Type::kApp,
             .term = heartbeat_.term,
             .log_term = previous.term,
             .index = previous.index,
             .entries = {{heartbeat_.term, previous.index.Next()}},
             .commit = commits ? previous.index.Next() : Index(0)});
  }
  void WinElection() {
    Follow(1);
    Receive({.type = Type::kTimeoutNow, .term = heartbeat_.term});
    Receive({.type = Type::kVoteResp, .term = heartbeat_.term.Next()});
    ASSERT_TRUE(shared_.leadership.leads());
  }
  // Sends the member a stamped proposal, and returns true if it appends an entry.
  bool Appends(uint64_t term, uint64_t session, uint64_t sequence, uint64_t settled_below = 1) {
    const uint64_t before = shared_.persisted_seq.load();
    MessageExtension stamp;
    stamp.set_session(session);
    stamp.set_sequence(sequence);
    stamp.set_settled_below(settled_below);
    Receive({.type = Type::kProp,
             .term = Term(term),
             .entries = {{.data = Buffer::Static("x")}},
             .extension = wire::Serialize(stamp)});
    return shared_.persisted_seq.load() != before;
  }
  // Returns the extension of a leader that has taken the batches of `session` below `sequence`.
  static Buffer Acknowledgment(uint64_t session = 0, uint64_t sequence = 0) {
    MessageExtension extension;
    extension.set_checks_stamps(true);
    extension.set_acknowledged_session(session);
    extension.set_acknowledged_below(sequence);
    return wire::Serialize(extension);
  }

  bool probes_arrive_ = true;
  raft::Message heartbeat_{
      .type = Type::kHeartbeat, .term = Term(1), .extension = Acknowledgment()};
};

TEST_F(StampTest, BatchIsRepeatedUntilTheLeaderAcknowledgesIt) {
  Follow(1);
  Propose(1);
  const std::vector<raft::Message> first = Forwarded();
  EXPECT_EQ(first.at(0).term, Term(1));
  const MessageExtension stamp = ExtensionOf(first[0]);
  heartbeat_.extension = Acknowledgment(stamp.session() + 1, stamp.sequence() + 1);
  Follow(3);
  EXPECT_EQ(Forwarded(), first);
  EXPECT_NE(driver_->proposals().stamps().undelivered_since(), kNever);
  heartbeat_.extension = Acknowledgment(stamp.session(), stamp.sequence() + 1);
  Follow(30);
  EXPECT_TRUE(Forwarded().empty());
  EXPECT_EQ(driver_->proposals().stamps().undelivered_since(), kNever);
}

TEST_F(StampTest, BatchIsNotRepeatedWhileItMayStillBeOnItsWay) {
  probes_arrive_ = false;
  Follow(1);
  Propose(1);
  Follow(50);
  EXPECT_EQ(Forwarded().size(), 1U);
}

TEST_F(StampTest, BatchIsNotRepeatedAfterItsDeadline) {
  Follow(1);
  Propose(1);
  Follow(72);
  EXPECT_EQ(replies_.by_call.at(1), Error::kTimeout);
  EXPECT_LE(Forwarded().size(), 36U);
  Follow(30);
  EXPECT_TRUE(Forwarded().empty());
}

TEST_F(StampTest, ProposalToALeaderThatIgnoresStampsIsNeverRepeated) {
  Follow(1);
  // The heartbeat of an etcd leader has no extension.
  heartbeat_ = {.type = Type::kHeartbeat, .term = Term(2)};
  Follow(1);
  Propose(1);
  EXPECT_EQ(Forwarded().at(0).term, Term(0));
  Follow(20);
  heartbeat_ = {.type = Type::kHeartbeat, .term = Term(3), .extension = Acknowledgment()};
  Append({}, /*commits=*/true);
  Follow(12);
  EXPECT_TRUE(Forwarded().empty());
  EXPECT_EQ(replies_.by_call.at(1), Error::kTimeoutDueToLeaderFail);
}

TEST_F(StampTest, ProposalGetsANewStampOnlyAfterALaterTermHasCommitted) {
  Follow(1);
  Propose(1);
  const raft::Message first = Forwarded().at(0);
  heartbeat_.term = Term(2);
  Append({}, /*commits=*/false);
  Follow(20);
  EXPECT_TRUE(Forwarded().empty());
  Append({}, /*commits=*/true);
  const raft::Message second = Forwarded().at(0);
  EXPECT_EQ(second.term, Term(2));
  EXPECT_EQ(second.entries, first.entries);
  Follow(20);
  EXPECT_TRUE(replies_.by_call.empty());
}

TEST_F(StampTest, ProposalThatASnapshotMayHoldTimesOut) {
  Follow(1);
  Propose(1);
  EXPECT_EQ(Forwarded().size(), 1U);
  Follow(1);
  heartbeat_.term = Term(2);
  IncomingSnapshot incoming;
  incoming.prepared = std::make_shared<PreparedStore>();
  incoming.prepared->meta = {{.voters = {kDriven, kPeer, MemberId(9)}}, Index(50), Term(1)};
  incoming.message = {.type = Type::kSnap,
                      .to = kDriven,
                      .from = kPeer,
                      .term = Term(2),
                      .snapshot = raft::Snapshot{incoming.prepared->meta}};
  incoming.decided = [](const std::shared_ptr<PreparedStore>&) {};
  driver_->snapshots().Install(std::move(incoming));
  Follow(1);
  shared_.applied_index.store(50);
  Append({Term(1), Index(50)}, /*commits=*/true);
  Follow(12);
  EXPECT_TRUE(Forwarded().empty());
  EXPECT_EQ(replies_.by_call.at(1), Error::kTimeoutDueToLeaderFail);
}

TEST_F(StampTest, LeaderAppendsEachBatchOfItsTermOnce) {
  WinElection();
  EXPECT_FALSE(Appends(1, 5, 1));
  EXPECT_FALSE(Appends(3, 5, 1));
  EXPECT_FALSE(Appends(2, 0, 1)) << "a term without a stamp";
  for (const bool first_time : {true, false}) {
    for (const uint64_t sequence : {3U, 1U, 6U, 2U}) {
      EXPECT_EQ(Appends(2, 6, sequence), first_time);
      EXPECT_EQ(Appends(2, 5, sequence), first_time);
    }
  }
  Pass(options_.heartbeat);
  EXPECT_EQ(ExtensionOf(peers_.by_type[Type::kHeartbeat].at(0)).acknowledged_below(), 4U);
  EXPECT_TRUE(Appends(2, 5, 7, /*settled_below=*/6));
  EXPECT_FALSE(Appends(2, 5, 4));
  EXPECT_FALSE(Appends(2, 5, 6));
}

TEST_F(StampTest, FormerLeaderDoesNotForwardStampedProposals) {
  WinElection();
  Receive({.type = Type::kTransferLeader, .term = Term(2)});
  EXPECT_FALSE(Appends(2, 5, 1));
  EXPECT_EQ(driver_->pending_count(), 1U);
  heartbeat_.term = Term(3);
  Follow(2);
  EXPECT_FALSE(Appends(2, 5, 2));
  EXPECT_TRUE(Forwarded().empty());
  EXPECT_EQ(driver_->pending_count(), 0U);
}

TEST_F(StampTest, LeaderEndsItsTermInsteadOfForgettingASession) {
  WinElection();
  for (uint64_t session = 1; session <= 16'385; ++session) {
    ASSERT_TRUE(shared_.leadership.leads());
    ASSERT_FALSE(Appends(2, session, 0));
  }
  EXPECT_FALSE(shared_.leadership.leads());
}

class WalTaskTest : public ContextFixture<> {
 protected:
  // Passes `item` to the WalTask of a member whose store has applied index 20 and flushed index 10.
  bool WriteToWal(WalItem item) {
    const StoreRegistry stores(PosixFileSystem(), {"", backend::NewMemoryBackend(), nullptr});
    backend::WriteBatch batch;
    EXPECT_EQ(stores.backend()->Write(batch, {Index(10), Term(1), {}}), Status());
    EXPECT_EQ(stores.backend()->Flush(), Status());
    shared_.applied_index.store(20);
    LogDisk disk;
    MemoryLog log(disk);
    shared_.wal_queue.Push(std::move(item));
    return WalTask(context_, log, stores).RunOnce();
  }
};

TEST_F(WalTaskTest, ReleasingEntriesThatTheStoreHasNotFlushedAborts) {
  WalItem item;
  item.release_below = Index(10);
  EXPECT_TRUE(WriteToWal(item));
  item.release_below = Index(11);
  EXPECT_DEATH(WriteToWal(item), "11 vs 10");
}

TEST_F(WalTaskTest, InstallingAStoreThatIsBehindTheCurrentStoreAborts) {
  WalItem item;
  item.install = WalItem::Install{{{}, Index(19), Term(1)}, "/nonexistent/store", true};
  EXPECT_DEATH(WriteToWal(item), "19 vs 20");
}

}  // namespace
}  // namespace mainstay::member
