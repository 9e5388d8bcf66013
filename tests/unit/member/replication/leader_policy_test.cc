// Tests LeaderPolicy and ReadPacer on member 1 of three. The test plays the driver and the peers.
#include "member/replication/leader_policy.h"

#include <gtest/gtest.h>

#include "member/replication/read_pacer.h"
#include "tests/unit/member/context_fixture.h"

namespace mainstay::member {
namespace {

using std::chrono::milliseconds;

class PlacedPeers : public testing::SilentPeers {
 public:
  MonoTime ActiveSince(MemberId) const override { return MonoTime{0}; }
  transport::PathStatus PathTo(MemberId) const override { return path; }
  transport::PathStatus path{.round_trip = milliseconds(1)};
};

class LeaderPolicyTest : public ContextFixture<PlacedPeers> {
 protected:
  using enum LeaderChangeCause;
  using Type = raft::MessageType;
  struct Peer {
    Fitness fitness{.known = true, .independent = true, .round_trip = milliseconds(1)};
    bool up = true;
    bool gets_entries = true;
    bool low_priority = false;
  };

  void Step(const raft::Message& message) {
    policy_.OnMessage(message);
    c_.core.Step(message);
  }
  void Deliver(const raft::Message& message) {
    Peer& peer = message.to == MemberId(2) ? two_ : three_;
    raft::Message response{.from = message.to, .term = message.term};
    if (message.type == Type::kTimeoutNow) {
      told_ = message;
    } else if (message.type == Type::kVote) {
      response.type = Type::kVoteResp;
    } else if (message.type == Type::kHeartbeat) {
      peer.low_priority = message.reject;
      response.type = Type::kHeartbeatResp;
      response.context = message.context;
      peer.fitness.WriteTo(response);
    } else if (message.type == Type::kApp && peer.gets_entries) {
      response.type = Type::kAppResp;
      response.index = message.index + message.entries.size();
    }
    if (peer.up && response.type != Type::kHup) {
      Step(response);
    }
  }
  void Settle() {
    while (c_.core.HasOutput()) {
      raft::Output out = c_.core.TakeOutput();
      if (out.soft_state) {
        shared_.leadership.Set(c_.core.leader(), c_.core.term(), Leads(), clock_.Now());
        policy_.OnRoleChange();
      }
      if (out.persist_seq != 0 && !wal_hangs_) {
        c_.core.Persisted(out.persist_seq);
      }
      policy_.Annotate(out.messages);
      for (const raft::Message& message : out.messages) {
        Deliver(message);
      }
      shared_.applied_index.store(c_.core.commit_index().value());
    }
  }
  // Writes once per tick. Returns the cause as soon as a peer is told to campaign, or else kUnknown.
  LeaderChangeCause Pass(int ticks) {
    for (told_ = {}; ticks > 0 && told_.to == raft::kNoMember; --ticks) {
      clock_.Advance(options_.heartbeat);
      c_.core.Tick();
      policy_.Tick(clock_.Now(), false);
      if (const auto decision = policy_.Run(0)) {
        c_.core.TransferLeader(decision->successor);
        policy_.OnLeaving(decision->cause);
      }
      c_.core.Propose({{}});
      Settle();
    }
    return static_cast<LeaderChangeCause>(told_.index.value());
  }
  // Makes member 2 hand over to this member because of `cause`.
  void TakeOver(LeaderChangeCause cause = kHandedOver) {
    policy_.Tick(clock_.Now(), false);
    Step({.type = Type::kTimeoutNow,
          .from = MemberId(2),
          .term = c_.core.term().Next(),
          .index = Index(static_cast<uint64_t>(cause))});
    Settle();
    ASSERT_EQ(Pass(3), kUnknown);
    ASSERT_TRUE(Leads());
  }
  bool Leads() const { return c_.core.role() == raft::Role::kLeader; }

  const raft::ConfState voters_{.voters = {MemberId(1), MemberId(2), MemberId(3)}};
  DriverContext c_{
      options_,    clock_,
      shared_,     peers_,
      MemberId(1), raft::Core({.id = MemberId(1), .disk_stall_ticks = 10}, {.conf_state = voters_}),
      voters_};
  LeaderPolicy policy_{c_, metrics_};
  Peer two_, three_;
  bool wal_hangs_ = false;
  raft::Message told_;
};

TEST_F(LeaderPolicyTest, AbdicatesIfOnlyHeartbeatsArriveAndThenCampaignsLate) {
  TakeOver();
  two_.gets_entries = three_.gets_entries = two_.up = false;
  EXPECT_EQ(Pass(13), kUnknown);
  EXPECT_EQ(Pass(3), kCannotCommit);
  EXPECT_EQ(told_.to, MemberId(3));
  Pass(1);
  EXPECT_EQ(peers_.sent, 1u) << "the abdication is repeated";
  Step({.type = Type::kVote, .from = MemberId(3), .term = c_.core.term().Next()});
  Pass(10);
  EXPECT_EQ(c_.core.role(), raft::Role::kFollower);
  Pass(1);
  EXPECT_EQ(c_.core.role(), raft::Role::kPreCandidate);
}

TEST_F(LeaderPolicyTest, StaysIfTheFollowersAreWhyNothingCommits) {
  TakeOver();
  two_.gets_entries = three_.gets_entries = false;
  two_.fitness.delay = milliseconds(900);
  EXPECT_EQ(Pass(30), kUnknown);
  two_.fitness.unfit = true;
  EXPECT_EQ(Pass(100), kUnknown);
}

TEST_F(LeaderPolicyTest, StaysWhileALargeEntryIsArrivingOverSlowLinks) {
  TakeOver();
  two_.gets_entries = three_.gets_entries = false;
  two_.fitness.receiving = three_.fitness.receiving = true;
  EXPECT_EQ(Pass(100), kUnknown);
}

TEST_F(LeaderPolicyTest, GivesFollowersThatReportNothingMoreTime) {
  two_.fitness = three_.fitness = {};
  peers_.path = {.round_trip = milliseconds(100), .lossy = true};
  TakeOver();
  two_.gets_entries = three_.gets_entries = false;
  EXPECT_EQ(Pass(40), kUnknown);
  EXPECT_EQ(Pass(10), kCannotCommit);
}

TEST_F(LeaderPolicyTest, LeavesAHungWalEvenIfChosenAndEvenIfTheTransferDoesNotEnd) {
  TakeOver(kRequested);
  wal_hangs_ = true;
  EXPECT_EQ(Pass(10), kUnknown);
  EXPECT_EQ(Pass(1), kDiskStalled);
  for (int i = 0; i < 5; ++i) {
    EXPECT_TRUE(Leads());
    EXPECT_EQ(Pass(1), kDiskStalled);
  }
  EXPECT_FALSE(Leads());
}

TEST_F(LeaderPolicyTest, StaysWithAHungWalIfTheQuorumNeedsIt) {
  two_.up = three_.fitness.independent = false;
  TakeOver();
  wal_hangs_ = true;
  EXPECT_EQ(Pass(100), kUnknown);
}

TEST_F(LeaderPolicyTest, LeavesAStalledApplierOnlyForAMemberThatIsMuchFaster) {
  TakeOver();
  two_.fitness.delay = three_.fitness.delay = milliseconds(900);
  shared_.health.Set(Stage::kApplier, clock_.Now());
  EXPECT_EQ(Pass(20), kUnknown);
  three_.fitness.delay = {};
  EXPECT_EQ(Pass(4), kApplyStalled);
  EXPECT_EQ(told_.to, MemberId(3));
}

TEST_F(LeaderPolicyTest, LeavesOnlyForAClearlyNearerMemberAndThenBacksOff) {
  TakeOver();
  peers_.path.round_trip = milliseconds(100);
  two_.fitness.round_trip = three_.fitness.round_trip = milliseconds(50);
  EXPECT_EQ(Pass(100), kUnknown);
  three_.fitness.round_trip = milliseconds(1);
  EXPECT_EQ(Pass(32), kDistant);
  EXPECT_EQ(told_.to, MemberId(3));
  for (const int pause : {600, 1200}) {
    TakeOver();
    EXPECT_EQ(Pass(pause - 10), kUnknown);
    EXPECT_EQ(Pass(20), kDistant);
  }
}

TEST_F(LeaderPolicyTest, DoesNotPassOnALeadershipThatHasJustBeenPlaced) {
  TakeOver(kLossy);
  peers_.path.lossy = true;
  EXPECT_EQ(Pass(500), kUnknown);
}

TEST_F(LeaderPolicyTest, RespectsTheOperatorUntilConditionsBecomeClearlyWorse) {
  peers_.path = {.round_trip = milliseconds(50), .lossy = true, .via = MemberId(3)};
  TakeOver(kRequested);
  EXPECT_EQ(Pass(200), kUnknown);
  peers_.path.round_trip = milliseconds(150);
  EXPECT_EQ(Pass(32), kDistant);
}

TEST_F(LeaderPolicyTest, AConditionThatHasEndedSinceTheOperatorsChoiceCountsAsNew) {
  peers_.path.round_trip = milliseconds(100);
  TakeOver(kRequested);
  peers_.path.round_trip = milliseconds(1);
  Pass(1);
  peers_.path.round_trip = milliseconds(100);
  EXPECT_EQ(Pass(32), kDistant);
}

TEST_F(LeaderPolicyTest, LeavesLossyLinksOnlyForSoundOnes) {
  TakeOver(kRequested);
  peers_.path.lossy = two_.fitness.poor_links = three_.fitness.poor_links = true;
  EXPECT_EQ(Pass(100), kUnknown);
  three_.fitness.poor_links = false;
  EXPECT_EQ(Pass(95), kUnknown);
  EXPECT_EQ(Pass(10), kLossy);
  EXPECT_TRUE(Leads());
}

TEST_F(LeaderPolicyTest, AbdicatesSoonIfLossHoldsUpWrites) {
  TakeOver();
  peers_.path.unsteady = true;
  two_.gets_entries = three_.gets_entries = false;
  EXPECT_EQ(Pass(10), kUnknown);
  EXPECT_EQ(Pass(2), kLossy);
  EXPECT_FALSE(Leads());
}

TEST_F(LeaderPolicyTest, MovesToTheMemberThatNeedsNoRelay) {
  TakeOver();
  peers_.path.via = MemberId(3);
  two_.fitness.relayed = true;
  EXPECT_EQ(Pass(95), kUnknown);
  EXPECT_EQ(Pass(10), kRelayed);
  EXPECT_EQ(told_.to, MemberId(3));
}

TEST_F(LeaderPolicyTest, ADistantFollowerIsToldSoAndIsTheLastResort) {
  two_.fitness.round_trip = milliseconds(100);
  TakeOver();
  EXPECT_TRUE(two_.low_priority);
  EXPECT_FALSE(three_.low_priority);
  EXPECT_EQ(policy_.BestSuccessor(), MemberId(3));
  three_.up = false;
  Pass(20);
  EXPECT_FALSE(two_.low_priority);
  EXPECT_EQ(policy_.BestSuccessor(), MemberId(2));
}

TEST_F(LeaderPolicyTest, ReadRoundsOverlapAndNeedATimerOnlyWhileTheyAreSlow) {
  TakeOver();
  ReadPacer pacer(c_.core, options_.heartbeat);
  const auto read_after = [&](int ms) {
    clock_.Advance(milliseconds(ms));
    pacer.BeginRound(clock_.Now());
    c_.core.ReadIndex(1);
    Settle();
    pacer.EndRound(clock_.Now());
    return c_.core.reads().rounds().size();
  };
  two_.up = three_.up = false;
  EXPECT_EQ(read_after(0), 1u);
  EXPECT_EQ(read_after(1), 1u);
  EXPECT_EQ(pacer.NextWake(), kNever);
  EXPECT_EQ(read_after(1), 2u);
  EXPECT_EQ(read_after(1), 2u);
  EXPECT_EQ(pacer.NextWake(), clock_.Now() + milliseconds(1));
  two_.up = true;
  EXPECT_EQ(read_after(1), 0u);
  two_.up = false;
  EXPECT_EQ(read_after(0), 1u);
  EXPECT_EQ(read_after(0), 1u);
  EXPECT_EQ(pacer.NextWake(), kNever);
}

}  // namespace
}  // namespace mainstay::member
