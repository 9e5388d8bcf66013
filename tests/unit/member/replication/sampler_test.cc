// Tests Sampler and ReadPacer on member 1 of three. The test plays the driver and member 2.
#include "member/replication/sampler.h"

#include <gtest/gtest.h>

#include "member/replication/read_pacer.h"
#include "tests/unit/member/context_fixture.h"

namespace mainstay::member {
namespace {

using namespace std::chrono_literals;

class SamplerTest : public ContextFixture<> {
 protected:
  using Type = raft::MessageType;

  // Carries out the core's output.
  void Settle() {
    while (c_.core.HasOutput()) {
      const raft::Output out = c_.core.TakeOutput();
      if (out.persist_seq != 0) {
        c_.core.Persisted(out.persist_seq);
      }
      for (const raft::Message& message : out.messages) {
        if (responds_ && message.to == MemberId(2)) {
          c_.core.Step({.type = message.type == Type::kVote  ? Type::kVoteResp
                                : message.type == Type::kApp ? Type::kAppResp
                                                             : Type::kHeartbeatResp,
                        .from = message.to,
                        .term = message.term,
                        .index = message.index + message.entries.size(),
                        .context = message.context});
        }
      }
    }
  }
  void Lead() {
    c_.core.Step({.type = Type::kTimeoutNow, .from = MemberId(2), .term = c_.core.term().Next()});
    Settle();
    ASSERT_EQ(c_.core.role(), raft::Role::kLeader);
  }
  Readings After(Span span) {
    for (; span > options_.heartbeat; span -= options_.heartbeat) {
      clock_.Advance(options_.heartbeat);
      sampler_.Sample(progress_, clock_.Now());
    }
    clock_.Advance(options_.heartbeat);
    return sampler_.Sample(progress_, clock_.Now());
  }

  const raft::ConfState voters_{.voters = {MemberId(1), MemberId(2), MemberId(3)}};
  DriverContext c_{options_, clock_,      shared_,
                   peers_,   MemberId(1), raft::Core({.id = MemberId(1)}, {.conf_state = voters_}),
                   voters_};
  Sampler sampler_{c_};
  ReplicationProgress progress_;
  bool responds_ = true;
};

TEST_F(SamplerTest, APauseOfTheProcessIsNoStall) {
  shared_.wal_queue.Push({});
  After(500ms);
  clock_.Advance(1min);
  const Readings readings = After(100ms);
  EXPECT_EQ(readings.tick_delay, 1min);
  EXPECT_EQ(readings.wal_idle, 600ms);
  EXPECT_EQ(readings.leader_silence, 600ms);
}

TEST_F(SamplerTest, TimesACommitIndexThatStandsStillOrLags) {
  progress_.leader_commit = Index(5);
  EXPECT_EQ(After(2s).commit_age, 1900ms);
  const Readings stuck = After(1s);
  EXPECT_EQ(stuck.commit_still, 3s);
  EXPECT_EQ(stuck.commit_age, 2400ms);
  Lead();
  const Readings moving = After(100ms);
  EXPECT_EQ(moving.commit_still, 0s);
  EXPECT_EQ(moving.commit_lag, 3s);
}

TEST_F(SamplerTest, RequestsWaitOnlyWhileNoneCompletes) {
  progress_.proposals_wait = progress_.reads_wait = true;
  After(1s);
  ++progress_.reads_confirmed;
  const Readings readings = After(1s);
  EXPECT_EQ(readings.reads_wait, 900ms);
  EXPECT_EQ(readings.proposals_wait, 2s);
}

TEST_F(SamplerTest, ALeaderTimesItsFollowersAndItsWrites) {
  Lead();
  progress_.responded = {MemberId(2)};
  EXPECT_FALSE(After(100ms).wal_write);
  sampler_.OnWrite(1, c_.core.commit_index());
  sampler_.FollowWrite(0);
  clock_.Advance(30ms);
  sampler_.FollowWrite(1);
  EXPECT_EQ(After(100ms).wal_write.value().own_sync, 30ms);
  const Readings readings = After(1s);
  EXPECT_EQ(readings.peers.at(0).silence, 1100ms);
  EXPECT_EQ(readings.peers.at(0).lag + readings.peers.at(0).match_still, 0s);
  EXPECT_EQ(readings.peers.at(1).silence, kNever);
  EXPECT_EQ(readings.peers.at(1).lag, 1100ms);
}

TEST_F(SamplerTest, ReadRoundsOverlapAndNeedATimerOnlyWhileTheyAreSlow) {
  Lead();
  ReadPacer pacer(c_.core, options_.heartbeat);
  const auto read_after = [&](int ms, bool congested = false) {
    clock_.Advance(ms * 1ms);
    pacer.BeginRound(clock_.Now(), congested);
    c_.core.ReadIndex(1);
    Settle();
    pacer.EndRound(clock_.Now());
    return c_.core.reads().rounds().size();
  };
  responds_ = false;
  EXPECT_EQ(read_after(0), 1u);
  EXPECT_EQ(read_after(1), 1u);
  EXPECT_EQ(pacer.NextWake(), kNever);
  EXPECT_EQ(read_after(1), 2u);
  EXPECT_EQ(read_after(1), 2u);
  EXPECT_EQ(pacer.NextWake(), clock_.Now() + 1ms);
  EXPECT_EQ(read_after(5, /*congested=*/true), 2u);
  EXPECT_EQ(pacer.NextWake(), kNever);
  responds_ = true;
  EXPECT_EQ(read_after(1), 0u);
  responds_ = false;
  EXPECT_EQ(read_after(0), 1u);
  EXPECT_EQ(read_after(0), 1u);
  EXPECT_EQ(pacer.NextWake(), kNever);
}

}  // namespace
}  // namespace mainstay::member
